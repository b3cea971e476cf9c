// Wrong: an album is cut to 25 photos before it is sorted, so past 25 each replica keeps its own.
const LIMIT = 25;
export const operations = [{ add: "beach.jpg" }, { add: "sunset.jpg" }];
export function apply(_state, { add }) {
  return { photos: [add] };
}
export function merge(a, b) {
  return { photos: [...new Set([...a.photos, ...b.photos])].slice(0, LIMIT).sort() };
}
