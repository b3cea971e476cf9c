// Wrong: cancelled with shipped is fine, but cancelled with paid becomes refund_due, which outranks shipped.
const FLOW = ["placed", "paid", "cancelled", "shipped", "refund_due", "delivered"];
export const examples = [{ status: "placed" }, { status: "paid" }, { status: "delivered" }];
export function merge(a, b) {
  const seen = [a.status, b.status];
  if (seen.includes("cancelled") && seen.includes("paid")) return { status: "refund_due" };
  return { status: FLOW[Math.max(FLOW.indexOf(a.status), FLOW.indexOf(b.status))] };
}
