// Prints figures as a Markdown table.

export function printTable(title: string, columns: string[], rows: [name: string, ...figures: number[]][]): void {
  console.log(`\n${title}\n\n| | ${columns.join(" | ")} |\n${"|---".repeat(columns.length + 1)}|`);
  for (const [name, ...figures] of rows) console.log(`| ${name} | ${figures.map(format).join(" | ")} |`);
}

/** By the nearest rank, so the result is one of the samples. */
export function percentile(samples: number[], percent: number): number {
  const rank = Math.max(1, Math.ceil((samples.length * percent) / 100));
  return samples.toSorted((a, b) => a - b)[rank - 1] ?? Number.NaN;
}

function format(figure: number): string {
  return figure.toLocaleString("en", figure >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 3 });
}
