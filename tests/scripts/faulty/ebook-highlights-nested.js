// Wrong: overlapping highlights in a book take the end of the later one, so a highlight inside another cuts it short.
export const examples = [{ highlights: [{ from: 10, to: 40 }] }, { highlights: [{ from: 30, to: 60 }, { from: 200, to: 240 }] }];
export function merge(a, b) {
  const highlights = [];
  for (const range of [...a.highlights, ...b.highlights].sort((x, y) => x.from - y.from || x.to - y.to)) {
    const last = highlights.at(-1);
    if (last && range.from <= last.to) last.to = range.to;
    else highlights.push({ ...range });
  }
  return { highlights };
}
