// A limit of 0 means unlimited.
const PLANS = ["free", "team", "enterprise"];
export const examples = [{ plan: "free", limit: 1000 }, { plan: "team", limit: 50000 }, { plan: "enterprise", limit: 0 }];
export function merge(a, b) {
  if (!PLANS.includes(a.plan) || !PLANS.includes(b.plan)) throw new Error("unknown plan");
  return {
    plan: PLANS.indexOf(a.plan) > PLANS.indexOf(b.plan) ? a.plan : b.plan,
    limit: a.limit === 0 || b.limit === 0 ? 0 : Math.max(a.limit, b.limit),
  };
}
