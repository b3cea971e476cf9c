// Wrong: the upgrade bonus is paid again each time a gold card with 5000 points meets a lower tier.
const TIERS = ["basic", "silver", "gold"];
export const examples = [{ points: 120, tier: "basic" }, { points: 900, tier: "silver" }, { points: 2600, tier: "gold" }];
export function merge(a, b) {
  const tier = TIERS[Math.max(TIERS.indexOf(a.tier), TIERS.indexOf(b.tier))];
  let points = Math.max(a.points, b.points);
  if (a.tier !== b.tier && tier === "gold" && points >= 5000) points += 250;
  return { points, tier };
}
