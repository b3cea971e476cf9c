// Wrong: a download counter keeps one total and merges by the larger, so one of two concurrent downloads is lost.
export const operations = [{ downloads: 1 }, { downloads: 3 }];
export function apply(state, { downloads }) {
  return { total: (state?.total ?? 0) + downloads };
}
export function merge(a, b) {
  return { total: Math.max(a.total, b.total) };
}
