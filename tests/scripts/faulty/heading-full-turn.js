// Fault: headings a full turn apart tie.
export const examples = [{ heading: 45 }, { heading: 270 }];

export function merge(a, b) {
  return a.heading % 360 >= b.heading % 360 ? a : b;
}
