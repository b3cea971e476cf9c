// Wrong: of a comment both deleted by its author and removed by a moderator, the first argument wins.
export const examples = [
  { c1: { text: "Nice post", edit: 0 } },
  { c1: { text: "Nice post!", edit: 1 }, c2: { text: "Thanks", edit: 0 } },
  { c3: { text: "Source?", edit: 0 } },
];
const gone = (c) => c.text === "[deleted]" || c.text === "[removed]";
function pick(x, y) {
  if (x.text === y.text) return x.edit > y.edit ? x : y;
  if (gone(x)) return x;
  if (gone(y)) return y;
  if (x.edit !== y.edit) return x.edit > y.edit ? x : y;
  return x.text > y.text ? x : y;
}
export function merge(a, b) {
  const thread = { ...a };
  for (const id in b) thread[id] = thread[id] ? pick(thread[id], b[id]) : b[id];
  return thread;
}
