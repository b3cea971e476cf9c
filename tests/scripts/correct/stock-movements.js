// biome-ignore-all lint/performance/noAccumulatingSpread: written as users write it
export const examples = [
  { received: { oslo: 40 }, sold: { oslo: 3 } },
  { received: { oslo: 40, bergen: 10 }, sold: { bergen: 1 } },
  { received: { tromso: 5 }, sold: {} },
];
const highest = (x, y) =>
  Object.entries(y).reduce((out, [site, n]) => (site in out && out[site] >= n ? out : { ...out, [site]: n }), x);
export const merge = (a, b) => ({
  received: highest(a.received, b.received),
  sold: highest(a.sold, b.sold),
});
