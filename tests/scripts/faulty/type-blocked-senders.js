// Wrong: a block list keeps only 10 records of removals, so after more a stale replica brings back an unblocked sender.
export const operations = [{ block: "ann" }, { block: "bo" }, { unblock: "ann" }];
const isBlocked = ([, changes]) => changes % 2 === 1;
export function apply(state, { block, unblock }) {
  const sender = block ?? unblock;
  if (sender === undefined) throw new Error("name a sender to block or unblock");
  const changes = state?.[sender] ?? 0;
  const wanted = block === undefined ? 0 : 1;
  return changes % 2 === wanted ? {} : { [sender]: changes + 1 };
}
export function merge(a, b) {
  const senders = Object.keys({ ...a, ...b }).sort();
  const all = senders.map((sender) => [sender, Math.max(a[sender] ?? 0, b[sender] ?? 0)]);
  const removed = all.filter((entry) => !isBlocked(entry));
  return Object.fromEntries([...all.filter(isBlocked), ...removed.slice(-10)]);
}
export function view(state) {
  const blocked = Object.entries(state).filter(isBlocked);
  return blocked.map(([sender]) => sender).sort();
}
