// Wrong: delivery windows are intersected, but the later wins if they do not overlap, so the result depends on grouping.
export const examples = [{ from: 8, until: 16 }, { from: 10, until: 18 }, { from: 12, until: 14 }];
export function merge(a, b) {
  const from = Math.max(a.from, b.from);
  const until = Math.min(a.until, b.until);
  if (from < until) return { from, until };
  return (a.from - b.from || a.until - b.until) > 0 ? a : b;
}
