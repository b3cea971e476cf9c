// The text of documents, taken apart and put together. Needs no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { stringify } from "../src/json-encoder.ts";
import { Splitter } from "../src/parts.ts";
import { firstSeed, generatorOf } from "./random.ts";

test("a splitter finds the same parts as JSON.parse, whatever versions of a list it has met", () => {
  const first = firstSeed();
  for (let seed = first; seed < first + 20; seed++) {
    const below = generatorOf(seed);
    // Strings that look like structure, and items that repeat, invite a match in the wrong place.
    const string = () => ["", ",1,2", '","', "\\", "]}", "é€😀"][below(6)]?.repeat(below(8));
    const item = (): unknown => [below(3), string(), [below(2), 1], { a: string(), b: [below(2)] }][below(4)];
    const list = Array.from({ length: 3000 }, item);
    const splitter = new Splitter();
    let previous = splitter.split(JSON.stringify(list));
    for (let version = 0; version < 6; version++) {
      const [at, count] = [below(list.length), below(100)];
      if (below(3)) list.splice(at, below(3), ...Array.from({ length: below(3) }, item));
      else list.splice(at, count, below(2) ? list.slice(at, at + count) : JSON.stringify(list.slice(at, at + count)));
      const [, , , text = ""] = splitter.split(JSON.stringify({ a: item(), list, z: item() })).slice();
      const [parts, before] = [splitter.split(text), previous.slice()];
      const wanted = list.map((part) => JSON.stringify(part));
      assert.deepEqual(parts.slice(), wanted, `REJOIN_SEED=${seed}`);
      const isSame = parts.comparedWith(previous);
      for (const shift of [0, before.length - wanted.length]) {
        const agrees = (part: string, index: number) =>
          isSame(index, index + shift) === (part === before[index + shift]);
        assert(wanted.every(agrees), `REJOIN_SEED=${seed}`);
      }
      previous = parts;
    }
  }
});

test("a record that is written field by field has the text of JSON.stringify", () => {
  const named = { toJSON: (name: string) => name };
  const record = { b: undefined, 2: new Date(0), '"': named, ["__proto__"]: 1, f() {} };
  for (const value of [record, {}, { a: undefined }, named, [named], new Date(0), Object(1), undefined]) {
    assert.equal(stringify(value), JSON.stringify(value));
  }
});
