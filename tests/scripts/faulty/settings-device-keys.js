// Wrong: settings that start with "local." keep the first argument's entry.
export const examples = [
  { theme: { value: "dark", rev: 2 } },
  { theme: { value: "light", rev: 1 }, language: { value: "de", rev: 4 } },
  { timezone: { value: "UTC", rev: 1 } },
];
const newer = (x, y) => (x.rev !== y.rev ? (x.rev > y.rev ? x : y) : x.value >= y.value ? x : y);
export function merge(mine, theirs) {
  const out = { ...theirs, ...mine };
  for (const name of Object.keys(mine)) {
    if (name.startsWith("local.")) continue;
    if (theirs[name]) out[name] = newer(mine[name], theirs[name]);
  }
  return out;
}
