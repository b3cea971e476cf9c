// What the shop sells.

export const PRODUCTS = [
  { sku: "apples", name: "Apples", unit: "1 kg", cents: 290, color: "#d9534a" },
  { sku: "bread", name: "Bread", unit: "Sourdough loaf", cents: 420, color: "#c98a3d" },
  { sku: "cheese", name: "Cheese", unit: "250 g", cents: 560, color: "#e0b020" },
  { sku: "coffee", name: "Coffee", unit: "500 g, whole beans", cents: 1150, color: "#7a5240" },
  { sku: "eggs", name: "Eggs", unit: "Box of 6", cents: 310, color: "#dd9468" },
  { sku: "milk", name: "Milk", unit: "1 litre", cents: 140, color: "#5b9bd0" },
];
