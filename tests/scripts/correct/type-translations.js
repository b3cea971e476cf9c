// The translated phrases of an app: the later edit of a phrase wins, and its text breaks a tie.
export const operations = [{ phrase: "greeting", text: "Hallo" }, { phrase: "greeting", text: "Moin" }, { phrase: "save", text: "Speichern" }];
export function apply(state, { phrase, text }, { now }) {
  return { [phrase]: { text, at: Math.max(now, (state?.[phrase]?.at ?? 0) + 1) } };
}
export function merge(a, b) {
  const all = { ...a };
  for (const [phrase, edit] of Object.entries(b)) {
    const held = all[phrase];
    if (!held || edit.at > held.at || (edit.at === held.at && edit.text > held.text)) all[phrase] = edit;
  }
  return all;
}
export function view(state) {
  return Object.fromEntries(Object.entries(state).map(([phrase, edit]) => [phrase, edit.text]));
}
