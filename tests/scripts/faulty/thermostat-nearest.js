// Fault: readings equally far from the target tie.
export const examples = [{ degrees: 18.2 }, { degrees: 23.9 }];

export function merge(a, b) {
  return (a.degrees - 21.5) ** 2 <= (b.degrees - 21.5) ** 2 ? a : b;
}
