// Wrong: prices less than half a cent apart count as equal, and the first one stays.
export const examples = [{ price: 19.99 }, { price: 17.5 }, { price: 21.25 }];
export function merge(current, incoming) {
  const unchanged = Math.abs(current.price - incoming.price) < 0.005;
  if (unchanged) return current;
  return { price: Math.min(current.price, incoming.price) };
}
