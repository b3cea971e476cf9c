// Wrong: a fundraiser keeps each writer's total with the later clock time, so a gift is lost when the clock steps back.
export const operations = [{ cents: 500 }, { cents: 2000 }];
export function apply(state, { cents }, { actor, now }) {
  if (!Number.isInteger(cents) || cents <= 0) throw new Error("a gift is a positive number of cents");
  return { [actor]: { at: now, cents: (state?.[actor]?.cents ?? 0) + cents } };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [actor, entry] of Object.entries(b)) {
    const held = all[actor];
    if (!held || (entry.at - held.at || entry.cents - held.cents) > 0) all[actor] = entry;
  }
  return all;
}
export function view(state) {
  return Object.values(state).reduce((sum, entry) => sum + entry.cents, 0);
}
