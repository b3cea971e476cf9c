// Wrong: a reading over 50 degrees above the other is dropped as a spike, but is accepted by way of a middle one.
const MAX_JUMP = 50;
export const examples = [{ peak: 21.5 }, { peak: 23.25 }, { peak: 19.75 }];
export function merge(a, b) {
  const [low, high] = [a.peak, b.peak].sort((x, y) => x - y);
  return { peak: high - low > MAX_JUMP ? low : high };
}
