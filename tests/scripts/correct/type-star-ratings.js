// A product's star ratings, counted per writer.
export const operations = [{ stars: 5 }, { stars: 2 }];
export function apply(state, { stars }, { actor, counter }) {
  if (!Number.isInteger(stars) || stars < 1 || stars > 5) throw new Error("give 1 to 5 stars");
  const mine = state?.[actor] ?? { counter: 0, votes: 0, stars: 0 };
  if (counter <= mine.counter) return state;
  return { [actor]: { counter, votes: mine.votes + 1, stars: mine.stars + stars } };
}
const order = (x, y) => x.counter - y.counter || x.votes - y.votes || x.stars - y.stars;
export function merge(a, b) {
  const all = { ...a };
  for (const [actor, entry] of Object.entries(b)) if (!all[actor] || order(entry, all[actor]) > 0) all[actor] = entry;
  return all;
}
export function view(state) {
  const votes = Object.values(state).reduce((sum, entry) => sum + entry.votes, 0);
  const stars = Object.values(state).reduce((sum, entry) => sum + entry.stars, 0);
  return { votes, average: votes > 0 ? stars / votes : null };
}
