// The page: shows a `Cart`, and tells it about clicks.

import { PRODUCTS } from "../src/shop.ts";
import { Cart } from "./cart.ts";

const euros = new Intl.NumberFormat("en", { style: "currency", currency: "EUR" });

if (!location.hash) history.replaceState(null, "", `#${crypto.randomUUID()}`);
const cart = new Cart(`/api/carts/${location.hash.slice(1)}`);
const tiles = PRODUCTS.map((product) => ({ product, tile: createTile(product) }));

find("#products").append(...tiles.map(({ tile }) => tile));
find<HTMLAnchorElement>("#share").href = location.href;
find("#offline").addEventListener("change", () => (cart.isPaused = find<HTMLInputElement>("#offline").checked));
cart.addEventListener("change", render);
addEventListener("hashchange", () => location.reload());
addEventListener("online", () => cart.sync());
addEventListener("beforeunload", (event) => cart.isSaved || event.preventDefault());
cart.follow();
void cart.sync();

function createTile({ sku, name, unit, cents, color }: (typeof PRODUCTS)[number]): HTMLElement {
  const tile = find<HTMLTemplateElement>("#tile").content.firstElementChild!.cloneNode(true) as HTMLElement;
  tile.style.setProperty("--product", color);
  find("h3", tile).textContent = name;
  find(".unit", tile).textContent = unit;
  find(".price", tile).textContent = euros.format(cents / 100);
  for (const [selector, verb, by] of [
    [".less", "Remove", -1],
    [".more", "Add", 1],
  ] as const) {
    find(selector, tile).ariaLabel = `${verb} ${name}`;
    find(selector, tile).addEventListener("click", () => cart.add(sku, by));
  }
  return tile;
}

function render(): void {
  const { items, merge } = cart;
  for (const { product, tile } of tiles) {
    find("output", tile).textContent = String(items[product.sku] ?? 0);
    find<HTMLButtonElement>(".less", tile).disabled = !items[product.sku];
  }

  const lines = PRODUCTS.flatMap(({ sku, name, cents }) => (items[sku] ? [{ name, cents, count: items[sku] }] : []));
  find("#lines").replaceChildren(
    ...lines.map(({ name, cents, count }) => row(`${count} × ${name}`, euros.format((count * cents) / 100))),
  );
  find("#empty").hidden = lines.length > 0;
  find("#total").textContent = euros.format(lines.reduce((sum, { cents, count }) => sum + count * cents, 0) / 100);

  find("#merge").hidden = !merge;
  if (merge) {
    const changed = PRODUCTS.filter(({ sku }) => merge.sent[sku] !== merge.merged[sku]);
    find("#merge tbody").replaceChildren(
      ...changed.map(({ sku, name }) => row(name, `${merge.sent[sku] ?? 0} → ${merge.merged[sku] ?? 0}`)),
    );
  }

  const isOffline = cart.isPaused || cart.isUnreachable;
  const settled = cart.hasRefusal ? "A change was refused" : "Saved";
  const [saved, unsaved] = isOffline ? ["Offline", "Offline, not saved"] : [settled, "Saving"];
  find("#status").textContent = cart.isSaved ? saved : unsaved;
  find("#status").classList.toggle("offline", isOffline);
}

function row(...cells: string[]): HTMLTableRowElement {
  const element = document.createElement("tr");
  for (const text of cells) element.insertCell().textContent = text;
  return element;
}

function find<E extends HTMLElement>(selector: string, parent: ParentNode = document): E {
  return parent.querySelector<E>(selector)!;
}
