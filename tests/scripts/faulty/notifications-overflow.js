// Wrong: ids that overflow the inbox of 50 are counted again whenever an old replica is merged in.
const INBOX_SIZE = 50;
export const examples = [{ ids: [101, 102], dropped: 0 }, { ids: [102, 107, 110], dropped: 3 }];
export function merge(a, b) {
  const ids = [...new Set([...a.ids, ...b.ids])].sort((x, y) => x - y);
  let dropped = Math.max(a.dropped, b.dropped);
  while (ids.length > INBOX_SIZE) {
    ids.shift();
    dropped++;
  }
  return { ids, dropped };
}
