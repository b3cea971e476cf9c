const PLACES = 5;
export const examples = [{ scores: { ann: 1200, bo: 900 } }, { scores: { bo: 1350, cy: 700 } }, { scores: { dee: 50 } }];
export function merge(a, b) {
  const rows = [...Object.entries(a.scores), ...Object.entries(b.scores)];
  rows.sort(([p, x], [q, y]) => (x !== y ? (x > y ? -1 : 1) : p < q ? -1 : p > q ? 1 : 0));
  const top = new Map();
  for (const [player, points] of rows) {
    if (top.size < PLACES && !top.has(player)) top.set(player, points);
  }
  return { scores: Object.fromEntries(top) };
}
