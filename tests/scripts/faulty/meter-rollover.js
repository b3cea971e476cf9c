// Wrong: a water meter's low reading beats one near 99999 as a rollover, so a reading in between makes a cycle.
export const examples = [{ reading: 1204 }, { reading: 1290 }, { reading: 20417 }];
export function merge(a, b) {
  const low = Math.min(a.reading, b.reading);
  const high = Math.max(a.reading, b.reading);
  return { reading: high > 99000 && low < 1000 ? low : high };
}
