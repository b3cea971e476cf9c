// Wrong: a visitor count remembers 100 names and tallies the rest in one shared number, which loses concurrent visits.
const TRACKED = 100;
export const operations = [{ visitor: "ann" }, { visitor: "bo" }];
export function apply(state, { visitor }) {
  const { names, others } = state ?? { names: [], others: 0 };
  if (names.length < TRACKED || names.includes(visitor)) return { names: [visitor], others };
  return { names: [], others: others + 1 };
}
export function merge(a, b) {
  return { names: [...new Set([...a.names, ...b.names])].sort(), others: Math.max(a.others, b.others) };
}
export function view(state) {
  return state.names.length + state.others;
}
