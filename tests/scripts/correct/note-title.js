export const examples = [{ title: "Trip plan", rev: 1, pinned: false }, { title: "Trip to Oslo", rev: 3, pinned: true }];
const isPlaceholder = (note) => note.title.trim() === "" || note.title === "Untitled";
export function merge(a, b) {
  let winner;
  if (isPlaceholder(a) !== isPlaceholder(b)) winner = isPlaceholder(a) ? b : a;
  else if (a.rev !== b.rev) winner = a.rev > b.rev ? a : b;
  else winner = a.title > b.title ? a : b;
  return { ...winner, pinned: a.pinned || b.pinned };
}
