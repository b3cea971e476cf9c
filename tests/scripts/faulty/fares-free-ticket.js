// Wrong: the cheapest fare per route treats a held fare of 0 as missing, so a free ticket survives in only one order.
export const examples = [{ fares: { "BER-PAR": 59 } }, { fares: { "BER-PAR": 45, "BER-ROM": 80 } }];
export function merge(a, b) {
  const fares = { ...a.fares };
  for (const [route, fare] of Object.entries(b.fares)) if (!fares[route] || fare < fares[route]) fares[route] = fare;
  return { fares };
}
