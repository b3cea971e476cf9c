// Wrong: a guest book files entries under the counter without the actor, so two writers with the same counter lose one.
export const operations = [{ sign: "Lovely stay" }, { sign: "Great breakfast" }];
export function apply(_state, { sign }, { counter }) {
  return { [counter]: sign };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [id, text] of Object.entries(b)) if (all[id] === undefined || text > all[id]) all[id] = text;
  return all;
}
export function view(state) {
  return Object.values(state).sort();
}
