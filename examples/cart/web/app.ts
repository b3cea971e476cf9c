// All of the shop's use of Rejoin: opens the household's collection, shows its cart, and turns clicks into edits.

import { openCollection } from "rejoin-client/device";
import type { Settings } from "../src/server.ts";
import { getToken, user } from "./login.ts";
import { type Cart, offlineSwitch, showCart, showRefusals, showShop, showStatus } from "./view.ts";

const { node, household } = (await (await fetch("/settings.json")).json()) as Settings;

const carts = await openCollection<Cart>({
  url: node,
  bucket: "shop-carts",
  collection: `household:${household}`,
  user,
  // Without a token the library can send nothing, which lets you try the shop offline beside another tab.
  token: () => (offlineSwitch.checked ? Promise.reject(new Error("working offline")) : getToken()),
});

showShop(user, (sku, difference) =>
  carts.update("cart", (cart) => {
    const quantity = (cart[sku] ?? 0) + difference;
    if (quantity > 0) cart[sku] = quantity;
    else delete cart[sku];
  }),
);

carts.subscribe(async (items, status) => {
  showCart(items.find(({ id }) => id === "cart")?.value);
  showStatus(status);
  showRefusals(await carts.refused(), (number) => carts.dismiss(number));
});

// The library would retry by itself, but only after a pause. A failure shows up in the status.
offlineSwitch.addEventListener("change", () => carts.sync().catch(() => {}));

await navigator.serviceWorker.register("/service-worker.js");
