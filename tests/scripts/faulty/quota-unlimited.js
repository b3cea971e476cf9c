// Wrong: 0 seats means unlimited only once the plan is enterprise, so a 0 that lost earlier would have won later.
const PLANS = ["free", "team", "enterprise"];
export const examples = [{ plan: "free", seats: 3 }, { plan: "team", seats: 25 }, { plan: "enterprise", seats: 400 }];
export function merge(a, b) {
  const plan = PLANS.indexOf(a.plan) > PLANS.indexOf(b.plan) ? a.plan : b.plan;
  const unlimited = plan === "enterprise" && (a.seats === 0 || b.seats === 0);
  return { plan, seats: unlimited ? 0 : Math.max(a.seats, b.seats) };
}
