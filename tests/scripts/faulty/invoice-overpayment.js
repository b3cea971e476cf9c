// Wrong: an invoice's paid amount is capped at its total, so an overpayment is lost if a higher total is merged later.
export const examples = [{ total: 12000, paid: 0 }, { total: 12000, paid: 5000 }, { total: 15000, paid: 9000 }];
export function merge(a, b) {
  const total = Math.max(a.total, b.total);
  return { total, paid: Math.min(total, Math.max(a.paid, b.paid)) };
}
