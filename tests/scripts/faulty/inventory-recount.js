// Wrong: an audit beats a manual count of any age but not a scanner's, which makes a cycle.
export const examples = [
  { onHand: 40, countedAt: 100, source: "scanner" },
  { onHand: 38, countedAt: 160, source: "manual" },
];
export function merge(a, b) {
  if (a.source === "audit" && b.source === "manual") return a;
  if (b.source === "audit" && a.source === "manual") return b;
  if (a.countedAt !== b.countedAt) return a.countedAt > b.countedAt ? a : b;
  if (a.onHand !== b.onHand) return a.onHand < b.onHand ? a : b;
  return a.source < b.source ? a : b;
}
