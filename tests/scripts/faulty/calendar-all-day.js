// Wrong: a span longer than a day is cut to one day from the first argument's start.
const DAY = 24 * 60;
export const examples = [{ start: 540, end: 600 }, { start: 570, end: 660 }, { start: 480, end: 555 }];
export function merge(a, b) {
  const start = Math.min(a.start, b.start);
  const end = Math.max(a.end, b.end);
  if (end - start > DAY) return { start: a.start, end: a.start + DAY };
  return { start, end };
}
