// Wrong: when players tie for tenth place, the one from the first argument stays.
export const examples = [{ scores: { ann: 1200, bo: 900 } }, { scores: { bo: 1350, cy: 700 } }, { scores: { dee: 50 } }];
export function merge(a, b) {
  const best = new Map(Object.entries(a.scores));
  for (const [player, points] of Object.entries(b.scores)) {
    if (!best.has(player) || points > best.get(player)) best.set(player, points);
  }
  const top = [...best].sort((x, y) => y[1] - x[1]).slice(0, 10);
  return { scores: Object.fromEntries(top) };
}
