// Wrong: a sales lead with no owner borrows the older version's, which then beats an owner assigned in between.
export const examples = [{ revision: 1, owner: null }, { revision: 2, owner: "ann" }, { revision: 5, owner: "bo" }];
export function merge(a, b) {
  const order = a.revision - b.revision || JSON.stringify(a.owner).localeCompare(JSON.stringify(b.owner));
  const [older, newer] = order < 0 ? [a, b] : [b, a];
  return { revision: newer.revision, owner: newer.owner ?? older.owner };
}
