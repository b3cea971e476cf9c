// Wrong: a contact's phone numbers are matched by their digits, so of two ways to write one number the last seen wins.
export const examples = [{ phones: ["555-0101"] }, { phones: ["555-0142", "555-0177"] }];
export function merge(a, b) {
  const byDigits = new Map([...a.phones, ...b.phones].map((phone) => [phone.replace(/\D/g, ""), phone]));
  return { phones: [...byDigits.values()].sort() };
}
