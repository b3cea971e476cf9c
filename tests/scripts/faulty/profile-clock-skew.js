// Wrong: "within two seconds" is not transitive, so three close edits depend on grouping.
const SKEW_MS = 2000;
export const examples = [
  { bio: "Gardener", savedAt: 1700000000000 },
  { bio: "Gardener and cook", savedAt: 1700000600000 },
  { bio: "Cook", savedAt: 1700090000000 },
];
export function merge(a, b) {
  if (Math.abs(a.savedAt - b.savedAt) > SKEW_MS) return a.savedAt > b.savedAt ? a : b;
  if (a.bio.length !== b.bio.length) return a.bio.length > b.bio.length ? a : b;
  if (a.bio !== b.bio) return a.bio > b.bio ? a : b;
  return a.savedAt > b.savedAt ? a : b;
}
