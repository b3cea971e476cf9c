// Wrong: a synced folder is dropped only if its direct parent is synced, so three nested folders depend on grouping.
export const examples = [{ folders: ["/docs", "/photos/2024"] }, { folders: ["/music", "/photos"] }];
export function merge(a, b) {
  const all = new Set([...a.folders, ...b.folders]);
  const covered = (path) => path.lastIndexOf("/") > 0 && all.has(path.slice(0, path.lastIndexOf("/")));
  return { folders: [...all].filter((path) => !covered(path)).sort() };
}
