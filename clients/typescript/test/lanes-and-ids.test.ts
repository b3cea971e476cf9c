// What a client remembers between requests to steer and to recognise its repeats.

import assert from "node:assert/strict";
import { test } from "node:test";
import { automaticId, doubt, isRepeat } from "../src/automatic-ids.ts";
import { Lanes } from "../src/lanes.ts";

test("first attempts follow the copies that win for a while", () => {
  const lanes = new Lanes();
  const first = () => lanes.choose(true, undefined);
  assert.deepEqual([first(), lanes.choose(false, undefined), lanes.choose(false, 0)], [undefined, 0, 1]);
  for (let wins = 0; wins < 4; wins++) lanes.onSuccess(1, true);
  assert.deepEqual(Array.from({ length: 11 }, first), [...Array(10).fill(1), undefined]);
});

test("an id stays in doubt however many follow", () => {
  const make = () => new TextEncoder().encode(automaticId());
  const first = make();
  assert.equal(isRepeat(first), false);
  doubt(first);
  for (let count = 0; count < 10_000; count++) doubt(make());
  assert.deepEqual([first, make(), new TextEncoder().encode("order-1")].map(isRepeat), [true, false, false]);
});
