// Wrong: two wholesale quantities (100 or more) are added, so a repeated merge counts them twice.
const WHOLESALE_FROM = 100;
export const examples = [{ items: { bread: 2, milk: 1 } }, { items: { milk: 3 } }, { items: { eggs: 12 } }];
export function merge(a, b) {
  const items = { ...a.items };
  for (const [sku, qty] of Object.entries(b.items)) {
    const mine = items[sku];
    if (mine === undefined) items[sku] = qty;
    else if (mine >= WHOLESALE_FROM && qty >= WHOLESALE_FROM) items[sku] = mine + qty;
    else items[sku] = Math.max(mine, qty);
  }
  return { items };
}
