// The resolver `stock-count`. A set of lines stands in for your library; rejoin.js says what each function must do.

import { wrap } from "./rejoin.js";

/** @param {Uint8Array} [value] */
const decode = (value) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(value).split("\n").filter(Boolean);

/** @param {string[]} lines */
const encode = (lines) => new TextEncoder().encode([...new Set(lines)].sort().join("\n"));

export const { about, resolver, equality, editor } = wrap({
  name: "stock-count",
  version: "0.1.0",
  parse: decode,
  merge: (values) => encode(values.flatMap(decode)),
  fingerprint: (value) => encode(decode(value)),
  edit(state, actor, kind, seed) {
    const line = `line ${seed} of ${actor}`;
    // A union cannot forget a line.
    return kind === "add" && !decode(state).includes(line) ? encode([line]) : undefined;
  },
});
