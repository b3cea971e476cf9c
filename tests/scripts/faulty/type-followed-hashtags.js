// Wrong: followed hashtags keep the spelling seen first, so replicas disagree about tags that differ only in case.
export const operations = [{ follow: "JavaScript" }, { follow: "cycling" }];
export function apply(_state, { follow }) {
  return { tags: [follow] };
}
export function merge(a, b) {
  const spellings = new Map();
  for (const tag of [...a.tags, ...b.tags]) if (!spellings.has(tag.toLowerCase())) spellings.set(tag.toLowerCase(), tag);
  return { tags: [...spellings.values()].sort() };
}
