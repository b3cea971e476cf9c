export const examples = [
  { sequence: 1, title: "Standup", start: "2024-03-01T09:00:00Z" },
  { sequence: 2, title: "Standup", start: "2024-03-01T09:30:00Z", room: "Fjord" },
];
const rank = (e) => [e.title.startsWith("CANCELLED"), e.sequence, e.start, e.title, e.room !== undefined, e.room ?? ""];
export function merge(a, b) {
  const x = rank(a), y = rank(b);
  const i = x.findIndex((part, n) => part !== y[n]);
  return i < 0 || x[i] > y[i] ? a : b;
}
