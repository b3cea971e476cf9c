// Wrong: above $1000 bids are compared in $5 steps, and the same bidder's two bids in one step keep the first.
export const examples = [{ bidder: "ann", cents: 2500 }, { bidder: "bo", cents: 2750 }, { bidder: "cy", cents: 2750 }];
function effective({ cents }) {
  return cents >= 100000 ? Math.floor(cents / 500) * 500 : cents;
}
export function merge(a, b) {
  const lead = effective(a) - effective(b);
  if (lead !== 0) return lead > 0 ? a : b;
  return a.bidder <= b.bidder ? a : b;
}
