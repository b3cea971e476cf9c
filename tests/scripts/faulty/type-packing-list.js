// Wrong: a packing list versions each item as a whole, so ticking an item loses a concurrent change of its quantity.
export const operations = [{ item: "socks", quantity: 4 }, { item: "tent", packed: true }];
export function apply(state, { item, ...changes }) {
  const held = state?.[item] ?? { quantity: 1, packed: false, version: 0 };
  return { [item]: { ...held, ...changes, version: held.version + 1 } };
}
const order = (x, y) => x.version - y.version || x.quantity - y.quantity || Number(x.packed) - Number(y.packed);
export function merge(a, b) {
  const all = { ...a };
  for (const [item, line] of Object.entries(b)) if (!all[item] || order(line, all[item]) > 0) all[item] = line;
  return all;
}
export function view(state) {
  return Object.fromEntries(Object.entries(state).map(([item, { quantity, packed }]) => [item, { quantity, packed }]));
}
