// Wrong: addresses that differ only in case are one entry, spelled as in the second argument.
export const examples = [{ emails: ["ann@example.com", "bo@example.com"] }, { emails: ["bo@example.com", "cy@example.org"] }];
export function merge(a, b) {
  const byAddress = new Map();
  for (const email of [...a.emails, ...b.emails]) byAddress.set(email.toLowerCase(), email);
  return { emails: [...byAddress.values()].sort() };
}
