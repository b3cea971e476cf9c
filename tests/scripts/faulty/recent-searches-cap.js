// Wrong: the list is cut to 20 before it is sorted, so a full list favours the first argument.
const MAX_TERMS = 20;
export const examples = [{ terms: ["boots", "tent"] }, { terms: ["stove", "tent"] }];
export const merge = (a, b) => ({
  terms: Array.from(new Set(a.terms.concat(b.terms))).slice(0, MAX_TERMS).sort(),
});
