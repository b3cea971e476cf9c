// Draws numbers that differ, but that a careless comparison takes for equal or puts in a circle.

/** Where 32-bit integers, floats and doubles stop being exact. */
const EDGES = [2 ** 24, 2 ** 31, 2 ** 32, 2 ** 53 - 2];

/**
 * @param {import("./generator.js").Generator} generator
 * @param {number} usual From an example.
 * @returns {number[]}
 */
export function hardNumbers(generator, usual) {
  const base = generator.pick([usual, usual, 1 + generator.below(9)]);
  const constant = generator.constant(10);
  const step = 1 + generator.below(3);
  switch (generator.below(10)) {
    case 0:
      return [base, -base];
    case 1:
      return [0, -base, generator.pick([base, -base - step, -constant])];
    case 2: {
      const centre = generator.pick([constant, constant, -constant, usual]);
      return [centre - step, centre + step];
    }
    case 3: {
      const gap = generator.pick([0.25, 0.1, 0.001, 1e-6, 1e-10]);
      return [base, base + gap, base + 2 * gap];
    }
    case 4:
      return generator.pick([
        [0.3, 0.1 + 0.2],
        [0.1, 0.2, 0.3],
        [0, 1e-7, 1e-200],
        [-0.5, 0, 0.5],
      ]);
    case 5:
      return [base, base + constant, base + generator.pick([2 * constant, constant + 1, -constant])];
    case 6: {
      const edge = generator.pick(EDGES);
      return [edge - 1, edge, edge + 1];
    }
    case 7:
      return [base, base + 2 ** 31, base + 2 ** 32];
    case 8: {
      const factor = generator.pick([2, 10, 1000]);
      return [base, base * factor, generator.pick([base * factor * factor, 1 / base])];
    }
    default:
      return [base, base + step];
  }
}
