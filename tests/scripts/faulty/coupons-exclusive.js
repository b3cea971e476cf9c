// Wrong: a staff coupon displaces the other basket's coupons, so with one in each basket the first basket wins.
export const examples = [{ coupons: ["SPRING10"] }, { coupons: ["FREESHIP", "WELCOME"] }];
export function merge(a, b) {
  const all = [...new Set([...a.coupons, ...b.coupons])];
  const staff = all.find((code) => code.startsWith("STAFF-"));
  return { coupons: staff ? [staff] : all.sort() };
}
