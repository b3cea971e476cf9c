// Fault: opposite drifts of one size tie.
export const examples = [{ drift: -37 }, { drift: 120 }];

export function merge(a, b) {
  return Math.abs(a.drift) <= Math.abs(b.drift) ? a : b;
}
