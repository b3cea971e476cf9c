// Draws the page. Knows nothing of storage or the network.

import type { Refused, Status } from "rejoin-client/device";
import { PRODUCTS } from "./products.ts";

/** Quantities by sku. */
export type Cart = Record<string, number>;

const euros = new Intl.NumberFormat("en", { style: "currency", currency: "EUR" });

export const offlineSwitch = find<HTMLInputElement>("#offline");
offlineSwitch.checked = sessionStorage.getItem("offline") === "true";
offlineSwitch.addEventListener("change", () => sessionStorage.setItem("offline", String(offlineSwitch.checked)));

export function showShop(user: "anna" | "ben", change: (sku: string, difference: number) => void): void {
  const [name, other] = user === "anna" ? (["Anna", "Ben"] as const) : (["Ben", "Anna"] as const);
  find("#user").textContent = `Signed in as ${name}`;
  find("#other").textContent = `Open ${other}'s tab`;
  find<HTMLAnchorElement>("#other").href = `/?user=${other.toLowerCase()}`;

  for (const { sku, name, unit, cents, color } of PRODUCTS) {
    const tile = instantiate("#tile");
    tile.id = sku;
    tile.style.setProperty("--product", color);
    find("h3", tile).textContent = name;
    find(".unit", tile).textContent = unit;
    find(".price", tile).textContent = euros.format(cents / 100);
    find(".less", tile).ariaLabel = `Remove ${name}`;
    find(".less", tile).addEventListener("click", () => change(sku, -1));
    find(".more", tile).ariaLabel = `Add ${name}`;
    find(".more", tile).addEventListener("click", () => change(sku, 1));
    find("#products").append(tile);
  }
}

/** `cart` is undefined until this device has been online once. */
export function showCart(cart: Cart | undefined): void {
  const products = PRODUCTS.map((product) => ({ ...product, count: cart?.[product.sku] ?? 0 }));
  for (const { sku, count } of products) {
    find(`#${sku} output`).textContent = String(count);
    find<HTMLButtonElement>(`#${sku} .less`).disabled = count === 0;
    find<HTMLButtonElement>(`#${sku} .more`).disabled = !cart;
  }

  const lines = products.filter(({ count }) => count > 0);
  find("#lines").replaceChildren(
    ...lines.map(({ name, cents, count }) => row(`${count} × ${name}`, euros.format((count * cents) / 100))),
  );
  find("#empty").hidden = !cart || lines.length > 0;
  find("#total").textContent = euros.format(lines.reduce((sum, { cents, count }) => sum + count * cents, 0) / 100);
}

export function showStatus({ pending, error }: Status): void {
  const status = find("#status");
  if (error) status.textContent = pending > 0 ? `Offline, ${pending} not saved` : "Offline";
  else status.textContent = pending > 0 ? "Saving" : "Saved";
  status.title = error?.message ?? "";
  status.classList.toggle("offline", error !== undefined);
}

export function showRefusals(refusals: Refused<Cart>[], dismiss: (number: number) => void): void {
  const cards = refusals.map(({ number, from, to, message }) => {
    const card = instantiate("#refusal");
    for (const { sku, name } of PRODUCTS) {
      const [before, after] = [from?.[sku] ?? 0, to?.[sku] ?? 0];
      if (before !== after) find("tbody", card).append(row(name, `${before} → ${after}`));
    }
    // A node puts its own words before those of the validator, and the script's line after them.
    find("p", card).textContent = message;
    find("button", card).addEventListener("click", () => dismiss(number));
    return card;
  });
  find("#refusals").replaceChildren(...cards);
}

function row(...cells: string[]): HTMLTableRowElement {
  const element = document.createElement("tr");
  for (const text of cells) element.insertCell().textContent = text;
  return element;
}

function instantiate(template: string): HTMLElement {
  return find("*", document.importNode(find<HTMLTemplateElement>(template).content, true));
}

function find<E extends HTMLElement>(selector: string, parent: ParentNode = document): E {
  const element = parent.querySelector<E>(selector);
  if (!element) throw new Error(`the page has no ${selector}`);
  return element;
}
