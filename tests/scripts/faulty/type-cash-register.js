// Wrong: a till counts sales and tips per writer but refunds per reason, so one of two concurrent refunds is lost.
export const operations = [{ sale: 1200 }, { tip: 150 }, { refund: 400, reason: "damaged" }];
const add = (table, name, cents) => (cents > 0 ? { [name]: (table?.[name] ?? 0) + cents } : {});
const sum = (table) => Object.values(table).reduce((total, cents) => total + cents, 0);
function larger(a, b) {
  const all = { ...a };
  for (const [name, cents] of Object.entries(b)) all[name] = Math.max(cents, all[name] ?? cents);
  return all;
}
export function apply(state, { sale, tip, refund, reason = "other" }, { actor }) {
  return { sales: add(state?.sales, actor, sale), tips: add(state?.tips, actor, tip), refunds: add(state?.refunds, reason, refund) };
}
export function merge(a, b) {
  return { sales: larger(a.sales, b.sales), tips: larger(a.tips, b.tips), refunds: larger(a.refunds, b.refunds) };
}
export function view(state) {
  return { takings: sum(state.sales) - sum(state.refunds), tips: sum(state.tips) };
}
