export const examples = [
  { wanted: ["kettle", "lamp"], bought: [] },
  { wanted: ["rug"], bought: ["lamp"] },
];
const union = (x, y) => [...new Set([...x, ...y])].sort();
export function merge(a, b) {
  const bought = union(a.bought, b.bought);
  return { wanted: union(a.wanted, b.wanted).filter((item) => !bought.includes(item)), bought };
}
