// Fault: prices that round to the same cent tie.
export const examples = [{ price: 19.99 }, { price: 4.5 }];

export function merge(a, b) {
  return Number(a.price.toFixed(2)) <= Number(b.price.toFixed(2)) ? a : b;
}
