// biome-ignore-all lint/complexity/useMathMinMax: written as users write it
// Wrong: one instant written with two time-zone offsets ties, and the first spelling is kept.
export const examples = [
  { task: "Call Bo", done: false, updated: "2024-03-01T09:00:00Z" },
  { task: "Call Bo back", done: true, updated: "2024-03-02T17:30:00Z" },
];
export function merge(a, b) {
  const x = Date.parse(a.updated), y = Date.parse(b.updated);
  if (Number.isNaN(x) || Number.isNaN(y)) throw new Error("bad timestamp");
  if (x !== y) return x > y ? a : b;
  return { task: a.task > b.task ? a.task : b.task, done: a.done || b.done, updated: a.updated };
}
