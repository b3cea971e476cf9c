export const examples = [
  { bidder: "ann", cents: 2500, at: 1700000010 },
  { bidder: "bo", cents: 2750, at: 1700000020 },
  { bidder: "cy", cents: 2750, at: 1700000025 },
];
// Above $1000, only whole steps of $5 outbid; within a step the earlier bid stands.
const effective = ({ cents }) => (cents >= 100000 ? Math.floor(cents / 500) * 500 : cents);
export function merge(a, b) {
  if (effective(a) !== effective(b)) return effective(a) > effective(b) ? a : b;
  if (a.at !== b.at) return a.at < b.at ? a : b;
  if (a.cents !== b.cents) return a.cents > b.cents ? a : b;
  return a.bidder <= b.bidder ? a : b;
}
