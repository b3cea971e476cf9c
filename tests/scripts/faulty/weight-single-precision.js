// Fault: close weights are one float.
export const examples = [{ grams: 12.25 }, { grams: 830.5 }];

export function merge(a, b) {
  return Math.fround(a.grams) >= Math.fround(b.grams) ? a : b;
}
