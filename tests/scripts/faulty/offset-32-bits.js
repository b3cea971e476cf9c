// Fault: the difference is cut to 32 bits.
export const examples = [{ offset: 4096 }, { offset: 70000 }];

export function merge(a, b) {
  return ((a.offset - b.offset) | 0) >= 0 ? a : b;
}
