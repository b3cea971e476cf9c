export const examples = [
  { name: { text: "Ann", at: 1700000000000 } },
  { name: { text: "Ann Lee", at: 1700000050000 }, city: { text: "Oslo", at: 1700000020000 } },
  { bio: { text: "Cook", at: 1700000090000 } },
];
function later(x, y) {
  if (x.at !== y.at) return x.at > y.at ? x : y;
  return x.text > y.text ? x : y;
}
export function merge(a, b) {
  const profile = { ...a };
  for (const [field, entry] of Object.entries(b)) profile[field] = profile[field] ? later(profile[field], entry) : entry;
  return profile;
}
