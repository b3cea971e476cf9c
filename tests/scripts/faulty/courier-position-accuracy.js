// Wrong: of two courier positions within 30 seconds the more accurate wins, otherwise the later, so three can form a cycle.
export const examples = [{ at: 1700000000, metres: 12, cell: "u33db" }, { at: 1700000600, metres: 5, cell: "u33dc" }];
export function merge(a, b) {
  if (Math.abs(a.at - b.at) <= 30 && a.metres !== b.metres) return a.metres < b.metres ? a : b;
  return (a.at - b.at || a.cell.localeCompare(b.cell)) > 0 ? a : b;
}
