// Wrong: express is cleared while the address is a PO box, and stays lost if a later address replaces it.
export const examples = [
  { street: "1 Elm St", express: false, rev: 1 },
  { street: "22 Harbour Rd", express: true, rev: 2 },
];
export function merge(a, b) {
  const latest = a.rev > b.rev || (a.rev === b.rev && a.street > b.street) ? a : b;
  const poBox = latest.street.toUpperCase().includes("PO BOX");
  return { street: latest.street, express: (a.express || b.express) && !poBox, rev: latest.rev };
}
