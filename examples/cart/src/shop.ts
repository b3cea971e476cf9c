// What the server and the page agree on: the products, and the form of a cart.

export const PRODUCTS = [
  { sku: "apples", name: "Apples", unit: "1 kg", cents: 290, color: "#d9534a" },
  { sku: "bread", name: "Bread", unit: "Sourdough loaf", cents: 420, color: "#c98a3d" },
  { sku: "cheese", name: "Cheese", unit: "250 g", cents: 560, color: "#e0b020" },
  { sku: "coffee", name: "Coffee", unit: "500 g, whole beans", cents: 1150, color: "#7a5240" },
  { sku: "eggs", name: "Eggs", unit: "Box of 6", cents: 310, color: "#dd9468" },
  { sku: "milk", name: "Milk", unit: "1 litre", cents: 140, color: "#5b9bd0" },
];

export const QUANTITY_MAX = 99;

/** Quantities by sku. */
export type Items = Record<string, number>;

/** A cart with the context of the read that it came from. The context goes back with the next change. */
export interface Snapshot {
  items: Items;
  context: string;
}

export function isSnapshot(value: unknown): value is Snapshot {
  const { items, context } = Object(value) as Partial<Snapshot>;
  const isItem = ([sku, quantity]: [string, number]) =>
    PRODUCTS.some((product) => product.sku === sku) &&
    Number.isInteger(quantity) &&
    quantity > 0 &&
    quantity <= QUANTITY_MAX;
  return typeof context === "string" && items?.constructor === Object && Object.entries(items).every(isItem);
}
