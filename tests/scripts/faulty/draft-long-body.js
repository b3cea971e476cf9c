// Wrong: ties are broken on the first 64 characters only, so long drafts that differ later keep the first.
export const examples = [{ body: "Dear team,", rev: 1 }, { body: "Dear team, we ship on Friday.", rev: 2 }, { body: "Hello all", rev: 2 }];
const fingerprint = (draft) => draft.body.slice(0, 64);
export function merge(a, b) {
  if (a.rev !== b.rev) return a.rev > b.rev ? a : b;
  return fingerprint(a) >= fingerprint(b) ? a : b;
}
