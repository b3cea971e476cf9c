// What the server and the page agree on: the products, and the form of a cart and of a save.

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

/** A cart as a page has read or saved it. The context is valid only together with these items. */
export interface Snapshot {
  items: Items;
  context: string;
}

/** The cart that a page started from, and what its user has made of it. */
export interface Save {
  /** Drawn by the page, so that it can send the save again when an answer is lost. */
  id: string;
  from: Snapshot;
  to: Items;
}

export function isSave(value: unknown): value is Save {
  const { id, from, to } = Object(value) as Partial<Save>;
  return (
    typeof id === "string" &&
    /^[\w-]{1,64}$/.test(id) &&
    typeof from?.context === "string" &&
    isItems(from.items) &&
    isItems(to)
  );
}

function isItems(value: unknown): value is Items {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  return Object.entries(value).every(
    ([sku, quantity]) =>
      PRODUCTS.some((product) => product.sku === sku) &&
      Number.isInteger(quantity) &&
      quantity >= 1 &&
      quantity <= QUANTITY_MAX,
  );
}
