// Wrong: a mileage log drops writers that have been idle for 90 days, and their kilometres with them.
const IDLE_MS = 90 * 24 * 60 * 60 * 1000;
export const operations = [{ km: 12 }, { km: 140 }];
export function apply(state, { km }, { actor, now }) {
  if (!Number.isInteger(km) || km <= 0) throw new Error("a trip is a positive number of kilometres");
  return { [actor]: { at: now, km: (state?.[actor]?.km ?? 0) + km } };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [actor, entry] of Object.entries(b)) {
    const held = all[actor] ?? entry;
    all[actor] = { at: Math.max(held.at, entry.at), km: Math.max(held.km, entry.km) };
  }
  const latest = Math.max(...Object.values(all).map((entry) => entry.at));
  return Object.fromEntries(Object.entries(all).filter(([, entry]) => latest - entry.at <= IDLE_MS));
}
export function view(state) {
  return Object.values(state).reduce((sum, entry) => sum + entry.km, 0);
}
