// The resolver `line-union`: the union of the lines of all siblings, sorted, each once.
// If the bucket retains ancestors, a line that one sibling has removed stays removed.
//
// Invariant: the answer depends on the values alone, never on the order of the siblings. There is no
// clock and no randomness here: `Date.now()` is 0, and `Math.random()` follows a fixed sequence.

import type { About, Resolver, Sample } from "./rejoin";

const NEWLINE = 10;

// A line as a string with one character per byte, so that comparing strings compares bytes. Values
// need not be UTF-8.
function lines(value: Uint8Array): string[] {
  const found: string[] = [];
  let line = "";
  for (const byte of value) {
    if (byte === NEWLINE) {
      found.push(line);
      line = "";
    } else {
      line += String.fromCharCode(byte);
    }
  }
  found.push(line);
  return found.filter((each) => each !== "");
}

// The bytes of such a string. For text, such as JSON, use `bytes` and `text`.
const rawBytes = (line: string): Uint8Array => Uint8Array.from(line, (character) => character.charCodeAt(0));

// Text as UTF-8, and back. `text` throws if the value is not UTF-8.
const bytes = (string: string): Uint8Array => new TextEncoder().encode(string);
const text = (value: Uint8Array): string => new TextDecoder("utf-8", { fatal: true }).decode(value);

export const resolver: Resolver = {
  resolve(_key, siblings, extras, _params) {
    const all = new Set(siblings.flatMap((sibling) => lines(sibling.value)));
    const ancestor = extras.find((extra) => extra.name === "ancestor");
    if (ancestor) {
      const kept = siblings.map((sibling) => new Set(lines(sibling.value)));
      for (const line of lines(ancestor.value)) {
        if (!kept.every((own) => own.has(line))) all.delete(line);
      }
    }
    // Without a comparison function `sort` goes by code units, which are our bytes.
    return { tag: "merged", val: rawBytes([...all].sort().join("\n")) };
  },
};

const sample = (...values: string[]): Sample => ({
  key: bytes("list"),
  siblings: values.map((value) => ({
    value: bytes(value),
    contentType: "text/plain",
    metadata: [],
    writtenAtMs: 1700000000000,
    extras: [],
  })),
  params: bytes(""),
});

export const about: About = {
  describe() {
    return {
      name: "line-union",
      version: "0.1.0",
      laws: { commutative: true, associative: true, idempotent: true },
      // Calls that the server tries the laws on, in canonical order: by value.
      samples: [sample("apple\npear", "pear\nplum"), sample("", "apple", "quince")],
      // Asks for the ancestor. Remove it if your rule does not use one.
      extras: [{ name: "three-way", value: bytes("") }],
    };
  },

  checkParams(params) {
    if (params.length !== 0) {
      throw "line-union takes no params; bind the bucket with empty params";
    }
  },
};
