// Compares the plugins' TextEncoder and TextDecoder with those of Node.js. `.ci/languages` runs it.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as ours from "./text-encoding.js";

// Both ends of each range that UTF-8 tells apart, and the byte order mark.
const BYTES = [0x00, 0x25, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbb, 0xbf, 0xc1, 0xc2, 0xe0, 0xed, 0xef, 0xf0, 0xf4, 0xf5];
const CHARACTERS = ["a", "%", "é", "€", "\ufeff", "\ud83d", "\ude00"];

const sequences = (parts, length) =>
  length === 0 ? [[]] : sequences(parts, length - 1).flatMap((start) => parts.map((part) => [...start, part]));

function outcome(action) {
  try {
    return action();
  } catch (error) {
    return error.name;
  }
}

test("decodes every sequence of four bytes as Node.js does, whole and in two pieces", () => {
  const [decoder, expected] = [ours.TextDecoder, TextDecoder].map((Decoder) => new Decoder());
  for (const [index, sequence] of sequences(BYTES, 4).entries()) {
    const bytes = Uint8Array.from(sequence);
    const pieces = decoder.decode(bytes.subarray(0, index % 5), { stream: true }) + decoder.decode(bytes.subarray(index % 5));
    assert.equal(pieces, expected.decode(bytes), `${sequence}`);
  }
});

test("follows the options fatal and ignoreBOM", () => {
  for (const sequence of sequences(BYTES, 3)) {
    const decode = (Decoder) => new Decoder("utf-8", { fatal: true, ignoreBOM: true }).decode(Uint8Array.from(sequence));
    assert.equal(outcome(() => decode(ours.TextDecoder)), outcome(() => decode(TextDecoder)), `${sequence}`);
  }
});

test("encodes as Node.js does, also into a buffer that is too short", () => {
  for (const text of sequences(CHARACTERS, 3).map((parts) => parts.join(""))) {
    assert.deepEqual(new ours.TextEncoder().encode(text), new TextEncoder().encode(text));
    for (let length = 0; length < 10; length++) {
      const into = (Encoder, buffer = new Uint8Array(length)) => [new Encoder().encodeInto(text, buffer), buffer];
      assert.deepEqual(into(ours.TextEncoder), into(TextEncoder), `${escape(text)} into ${length}`);
    }
  }
});
