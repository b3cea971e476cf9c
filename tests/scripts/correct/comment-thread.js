export const examples = [
  { c1: { text: "Nice post", edit: 0 } },
  { c1: { text: "Nice post!", edit: 1 }, c2: { text: "Thanks", edit: 0 } },
  { c3: { text: "Source?", edit: 0 } },
];
const finality = (c) => (c.text === "[removed]" ? 2 : c.text === "[deleted]" ? 1 : 0);
function pick(x, y) {
  if (finality(x) !== finality(y)) return finality(x) > finality(y) ? x : y;
  if (x.edit !== y.edit) return x.edit > y.edit ? x : y;
  return x.text > y.text ? x : y;
}
export function merge(a, b) {
  const thread = { ...a };
  for (const id in b) thread[id] = thread[id] ? pick(thread[id], b[id]) : b[id];
  return thread;
}
