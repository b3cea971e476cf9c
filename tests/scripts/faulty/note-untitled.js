// Wrong: a real title that replaces "Untitled" takes over its revision, and then beats newer real titles.
export const examples = [{ title: "Trip plan", rev: 1 }, { title: "Trip to Oslo", rev: 3 }];
export function merge(a, b) {
  const [older, newer] = [a, b].sort((x, y) => x.rev - y.rev || x.title.localeCompare(y.title));
  return {
    title: newer.title === "Untitled" ? older.title : newer.title,
    rev: newer.rev,
  };
}
