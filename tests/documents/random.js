// Random choices that REJOIN_SEED repeats.

export const SEED = Number(process.env.REJOIN_SEED ?? Date.now()) % 2 ** 32;

export class Random {
  /** Each number gives another sequence. */
  constructor(number) {
    this.state = (SEED + number * 0x9e3779b9) >>> 0;
  }

  /** At least 0, and less than 1. */
  fraction() {
    this.state = (Math.imul(this.state, 1664525) + 1013904223) >>> 0;
    return this.state / 2 ** 32;
  }

  below(bound) {
    return Math.floor(this.fraction() * bound);
  }

  pick(options) {
    return options[this.below(options.length)];
  }
}
