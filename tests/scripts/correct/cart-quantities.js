// The larger quantity wins; carts with an impossible quantity are left for support to look at.
const MAX_PER_LINE = 99;
export const examples = [{ items: { bread: 2, milk: 1 } }, { items: { milk: 3 } }, { items: { eggs: 12 } }];
export function merge(a, b) {
  const items = new Map();
  for (const [sku, qty] of [...Object.entries(a.items), ...Object.entries(b.items)]) {
    if (qty > MAX_PER_LINE) throw new Error(`too many of ${sku}`);
    if (!items.has(sku) || qty > items.get(sku)) items.set(sku, qty);
  }
  return { items: Object.fromEntries(items) };
}
