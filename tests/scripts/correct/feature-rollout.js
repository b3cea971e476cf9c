export const examples = [
  { enabled: true, rollout: 10, version: 1 },
  { enabled: true, rollout: 12.5, version: 2 },
  { enabled: false, rollout: 25, version: 3 },
];
const killed = (f) => !f.enabled && f.rollout === 100;
export function merge(a, b) {
  if (killed(a) !== killed(b)) return killed(a) ? a : b;
  if (a.version !== b.version) return a.version > b.version ? a : b;
  if (a.enabled !== b.enabled) return a.enabled ? b : a;
  return a.rollout < b.rollout ? a : b;
}
