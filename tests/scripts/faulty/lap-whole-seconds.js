// Fault: laps within one second tie.
export const examples = [{ lap: 71 }, { lap: 84 }];

export function merge(a, b) {
  return Math.trunc(a.lap) <= Math.trunc(b.lap) ? a : b;
}
