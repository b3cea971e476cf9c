const FLOW = ["placed", "paid", "packed", "cancelled", "shipped", "delivered", "refunded"];
export const examples = [{ id: 17, status: "placed", gift: false }, { id: 17, status: "shipped", gift: true }];
export function merge(a, b) {
  if (a.id !== b.id) throw new Error("these are different orders");
  const steps = [a, b].map((order) => FLOW.indexOf(order.status));
  if (steps.includes(-1)) throw new Error("unknown status");
  return { id: a.id, status: FLOW[Math.max(...steps)], gift: a.gift || b.gift };
}
