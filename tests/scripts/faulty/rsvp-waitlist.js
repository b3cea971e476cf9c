// Wrong: guests beyond the table's 8 seats are dropped, though a later decline would have freed a seat.
const SEATS = 8;
export const examples = [
  { going: ["ann", "bo"], declined: [] },
  { going: ["cy"], declined: ["bo"] },
];
const union = (x, y) => [...new Set([...x, ...y])].sort();
export function merge(a, b) {
  const declined = union(a.declined, b.declined);
  const going = union(a.going, b.going).filter((guest) => !declined.includes(guest));
  return { going: going.slice(0, SEATS), declined };
}
