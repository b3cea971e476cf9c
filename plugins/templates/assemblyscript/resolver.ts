// The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
// If the bucket retains ancestors, a line that one sibling has removed stays removed.
//
// Invariant: the answer depends on the values alone, never on the order of the siblings.

import { ASSOCIATIVE, Bytes, COMMUTATIVE, Description, IDEMPOTENT, Resolution, Sample, Siblings } from "./rejoin";

const NEWLINE: u8 = 10;

export function describe(): Description {
  // Calls that the server tries the laws on, in canonical order: by value.
  const samples: Sample[] = [
    {
      key: Bytes.of("list"),
      siblings: [
        { value: Bytes.of("apple\npear"), writtenAtMs: 1700000002000, metadata: [["device", "phone"]] },
        { value: Bytes.of("pear\nplum"), writtenAtMs: 1700000001000 },
      ],
    },
    {
      key: Bytes.of("list"),
      siblings: [{ value: Bytes.of("") }, { value: Bytes.of("apple") }, { value: Bytes.of("quince") }],
    },
  ];
  // Asks for the ancestor. Remove it if your rule does not use one.
  const extras = [["three-way", ""]];
  return new Description("line-union", "0.1.0", COMMUTATIVE | ASSOCIATIVE | IDEMPOTENT, samples, extras);
}

/** A message if the params are not good, else an empty one. */
export function checkParams(params: Bytes): string {
  return params.length == 0 ? "" : "line-union takes no params; bind the bucket with empty params";
}

export function resolve(key: Bytes, siblings: Siblings, ancestor: Bytes | null, params: Bytes): Resolution {
  let lines: Bytes[] = [];
  for (let i: u32 = 0; i < siblings.length; i++) addLines(siblings.value(i), lines);
  lines.sort(Bytes.compare);
  if (ancestor) {
    const old = sortedLines(ancestor);
    for (let i: u32 = 0; i < siblings.length; i++) {
      const removed = without(old, sortedLines(siblings.value(i)));
      lines = without(lines, removed);
    }
  }
  return Resolution.merged(joined(lines));
}

function sortedLines(value: Bytes): Bytes[] {
  const lines: Bytes[] = [];
  addLines(value, lines);
  return lines.sort(Bytes.compare);
}

/** Both lists must be sorted. */
function without(lines: Bytes[], unwanted: Bytes[]): Bytes[] {
  const kept: Bytes[] = [];
  for (let i = 0, j = 0; i < lines.length; i++) {
    while (j < unwanted.length && Bytes.compare(unwanted[j], lines[i]) < 0) j++;
    if (j == unwanted.length || Bytes.compare(unwanted[j], lines[i]) != 0) kept.push(lines[i]);
  }
  return kept;
}

/** An empty line is no line, so an empty value is an empty list. */
function addLines(value: Bytes, lines: Bytes[]): void {
  let start: u32 = 0;
  for (let end: u32 = 0; end <= value.length; end++) {
    if (end == value.length || value.byte(end) == NEWLINE) {
      if (end > start) lines.push(value.part(start, end));
      start = end + 1;
    }
  }
}

function joined(lines: Bytes[]): Bytes {
  let size: u32 = 1;
  for (let i = 0; i < lines.length; i++) size += lines[i].length + 1;
  const merged = heap.alloc(size);
  let end: u32 = 0;
  for (let i = 0; i < lines.length; i++) {
    if (i > 0 && Bytes.compare(lines[i - 1], lines[i]) == 0) continue;
    if (end > 0) store<u8>(merged + end++, NEWLINE);
    memory.copy(merged + end, lines[i].at, lines[i].length);
    end += lines[i].length;
  }
  return new Bytes(merged, end);
}
