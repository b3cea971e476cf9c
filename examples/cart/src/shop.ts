// What the server and the page agree on: the products, and the form of a cart and of a click.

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

/** One change of a cart: `add` raises a quantity, and `set` replaces it. A quantity of 0 removes the item. */
export interface Click {
  /** Drawn by the page, so that it can send the click again when an answer is lost. */
  id: string;
  action: "add" | "set";
  sku: string;
  quantity: number;
}

export function isClick(value: unknown): value is Click {
  const { id, action, sku, quantity = NaN } = Object(value) as Partial<Click>;
  return (
    typeof id === "string" &&
    /^[\w-]{1,64}$/.test(id) &&
    (action === "add" || action === "set") &&
    PRODUCTS.some((product) => product.sku === sku) &&
    Number.isInteger(quantity) &&
    quantity >= (action === "add" ? 1 : 0) &&
    quantity <= QUANTITY_MAX
  );
}
