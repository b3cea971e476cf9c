export const examples = [{ seats: { "12A": "ann" } }, { seats: { "12B": "bo", "14C": "cy" } }, { seats: {} }];
export function merge(a, b) {
  const seats = { ...a.seats };
  for (const [seat, holder] of Object.entries(b.seats)) {
    if (seat in seats && seats[seat] !== holder) throw new Error(`${seat} is booked twice`);
    seats[seat] = holder;
  }
  return { seats };
}
