// Fault: nearly equal levels count as equal.
export const examples = [{ level: 0.25 }, { level: 0.8 }];

export function merge(a, b) {
  if (Math.abs(a.level - b.level) < Number.EPSILON) return a;
  return { level: Math.max(a.level, b.level) };
}
