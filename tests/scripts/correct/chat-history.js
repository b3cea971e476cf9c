const KEEP = 25;
export const examples = [
  { messages: [{ at: 10, from: "ann", text: "hi" }] },
  { messages: [{ at: 10, from: "ann", text: "hi" }, { at: 12, from: "bo", text: "hello" }] },
];
const cmp = (x, y) => (x < y ? -1 : x > y ? 1 : 0);
const order = (m, n) => cmp(m.at, n.at) || cmp(m.from, n.from) || cmp(m.text, n.text);
export function merge(a, b) {
  const all = [...a.messages, ...b.messages].sort(order);
  const unique = all.filter((m, i) => i === 0 || order(all[i - 1], m) !== 0);
  return { messages: unique.slice(-KEEP) };
}
