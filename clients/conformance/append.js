// For the clients' tests of warnings: a rule that is not commutative, and an export that has no effect.

export const cases = "none";
export const examples = [{ items: [1] }, { items: [2] }];

/** @type {(a: { items: number[] }, b: { items: number[] }) => { items: number[] }} */
export const merge = (a, b) => ({ items: [...a.items, ...b.items] });
