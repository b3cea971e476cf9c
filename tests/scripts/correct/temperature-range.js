const ABSOLUTE_ZERO = -273.15;
export const examples = [{ low: -3.5, high: 8.25, alarm: false }, { low: 1.5, high: 41.5, alarm: true }];
export function merge(a, b) {
  if (a.low < ABSOLUTE_ZERO || b.low < ABSOLUTE_ZERO) throw new Error("the sensor is broken");
  return { low: Math.min(a.low, b.low), high: Math.max(a.high, b.high), alarm: a.alarm || b.alarm };
}
