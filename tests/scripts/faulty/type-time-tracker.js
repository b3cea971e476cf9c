// Wrong: a time tracker compares its entries' ids as text, so minutes are lost once a writer's counter has two digits.
export const operations = [{ minutes: 15 }, { minutes: 50 }];
export function apply(state, { minutes }, { actor, counter }) {
  const id = `${actor}:${counter}`;
  const mine = state?.[actor];
  if (mine?.id === id) return state;
  return { [actor]: { id, minutes: (mine?.minutes ?? 0) + minutes } };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [actor, entry] of Object.entries(b)) {
    const held = all[actor];
    if (!held || entry.id > held.id || (entry.id === held.id && entry.minutes > held.minutes)) all[actor] = entry;
  }
  return all;
}
export function view(state) {
  return Object.values(state).reduce((sum, entry) => sum + entry.minutes, 0);
}
