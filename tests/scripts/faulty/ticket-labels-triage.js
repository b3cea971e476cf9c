// Wrong: of several "priority:" labels only the first one met is kept.
export const examples = [{ labels: ["bug", "ui"] }, { labels: ["bug", "priority:high"] }, { labels: ["docs"] }];
export function merge(a, b) {
  const all = [...new Set([...a.labels, ...b.labels])];
  const priority = all.find((label) => /^priority:/.test(label));
  const labels = all.filter((label) => !/^priority:/.test(label));
  if (priority) labels.push(priority);
  return { labels: labels.sort() };
}
