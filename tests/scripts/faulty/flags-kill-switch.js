// Wrong: a kill switch (disabled at 100%) takes the newer version but then counts as an ordinary disabled flag.
export const examples = [
  { enabled: true, rollout: 10, version: 1 },
  { enabled: true, rollout: 50, version: 2 },
  { enabled: false, rollout: 25, version: 3 },
];
const killed = (f) => !f.enabled && f.rollout === 100;
export function merge(a, b) {
  if (killed(a) !== killed(b)) return { enabled: false, rollout: 0, version: Math.max(a.version, b.version) };
  if (a.version !== b.version) return a.version > b.version ? a : b;
  if (a.enabled !== b.enabled) return a.enabled ? b : a;
  return a.rollout < b.rollout ? a : b;
}
