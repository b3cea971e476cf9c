// Random numbers that a seed replays.

export function firstSeed(): number {
  return Number(process.env.REJOIN_SEED ?? Date.now() % 1e9);
}

/** Returns a function that draws a whole number below its argument. */
export function generatorOf(seed: number): (limit: number) => number {
  let state = (Math.imul(seed, 0x9e3779b1) >>> 0) % 2147483646 || 1;
  return (limit) => {
    state = (state * 48271) % 2147483647;
    return state % limit;
  };
}
