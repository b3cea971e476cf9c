// Wrong: the saved card that expires later wins, but months are compared across years, so December beats next January in one order.
export const examples = [{ year: 2026, month: 3, last4: "4242" }, { year: 2026, month: 8, last4: "1881" }, { year: 2028, month: 11, last4: "0005" }];
export function merge(a, b) {
  if (a.year === b.year && a.month === b.month) return a.last4 > b.last4 ? a : b;
  return a.year > b.year || a.month > b.month ? a : b;
}
