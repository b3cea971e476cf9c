// Wrong: an upload's parts are sorted as text but counted as if in order, so past part 9 the progress depends on grouping.
export const examples = [{ done: 2, pending: [4] }, { done: 3, pending: [6] }, { done: 0, pending: [2, 5] }];
export function merge(a, b) {
  let done = Math.max(a.done, b.done);
  const parts = [...new Set([...a.pending, ...b.pending])].sort();
  for (const part of parts) if (part === done + 1) done = part;
  return { done, pending: parts.filter((part) => part > done) };
}
