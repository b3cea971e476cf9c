// For the clients' tests of warnings: a rule that is not commutative, and a global that scripts do not have.

export const download = () => fetch("/items");
export const examples = [{ items: [1] }, { items: [2] }];

/** @type {(a: { items: number[] }, b: { items: number[] }) => { items: number[] }} */
export const merge = (a, b) => ({ items: [...a.items, ...b.items] });
