// The watchers of an issue: a user whose number of changes is odd is watching.
export const operations = [{ user: "ann", watch: true }, { user: "bo", watch: true }, { user: "ann", watch: false }];
const watching = (changes) => changes % 2 === 1;
export function apply(state, { user, watch }) {
  const changes = state?.[user] ?? 0;
  return watching(changes) === watch ? {} : { [user]: changes + 1 };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [user, changes] of Object.entries(b)) all[user] = Math.max(changes, all[user] ?? changes);
  return all;
}
export function view(state) {
  const users = Object.keys(state).sort();
  return users.filter((user) => watching(state[user]));
}
