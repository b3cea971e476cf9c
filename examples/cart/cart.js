// The rules of a cart, such as {"bread": 1, "milk": 2}. They run in the cluster, where no user can get around them.

import { each, max } from "rejoin";

/** A script cannot import the page's list of products. */
const CENTS = new Map(Object.entries({ apples: 290, bread: 420, cheese: 560, coffee: 1150, eggs: 310, milk: 140 }));
const BUDGET_CENTS = 3000;

/** If two people notice that the milk has run out, the household still needs only one bottle. */
export const merge = each(max);

export const validates = "stored";

/**
 * Judges the merged cart, so two edits that each keep the budget cannot exceed it together.
 *
 * @param {Record<string, number>} cart
 * @param {{ action: string, key: string }} write
 */
export function validate(cart, { action, key }) {
  if (action === "delete") throw new Error("a cart cannot be deleted");
  if (!/^[^/]+\/cart$/.test(key)) throw new Error("a household has only one cart");
  let total = 0;
  for (const [sku, quantity] of Object.entries(cart)) {
    const cents = CENTS.get(sku);
    if (cents === undefined) throw new Error("the shop has no such product");
    if (!Number.isInteger(quantity) || quantity < 1) throw new Error("a quantity must be a whole number above 0");
    total += quantity * cents;
  }
  if (total > BUDGET_CENTS) throw new Error(`the cart would cost more than €${BUDGET_CENTS / 100}`);
}

const key = "household:7/cart";

export const examples = [{ bread: 1, milk: 2 }, { milk: 1 }];

export const cases = [
  { key, next: { coffee: 2, bread: 1, milk: 2 }, ok: true },
  { key, next: { coffee: 2, bread: 1, milk: 3 }, refused: true },
  { key, next: { coffee: 3, cheese: -1 }, refused: true },
  { key, next: { gold: 1 }, refused: true },
  { key: "household:7/other", next: {}, refused: true },
];
