// biome-ignore-all lint/complexity/useMathMinMax: written as users write it
const INBOX_SIZE = 50;
export const examples = [{ ids: [101, 102], seenUpTo: 101 }, { ids: [102, 107, 110], seenUpTo: 102 }];
export function merge(a, b) {
  const ids = [...new Set([...a.ids, ...b.ids])].sort((x, y) => (x < y ? -1 : x > y ? 1 : 0));
  return { ids: ids.slice(-INBOX_SIZE), seenUpTo: a.seenUpTo > b.seenUpTo ? a.seenUpTo : b.seenUpTo };
}
