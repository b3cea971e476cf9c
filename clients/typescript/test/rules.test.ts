// The module "rejoin" in this package, compared with a node's. Runs under `clients/conformance/cluster.py --tls`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { canonical } from "../src/canonical.ts";
import type { Apply, Case, Finish, Merge, Shape, Upgrade, Validate, ValidateWrite, View } from "../src/node.ts";
import { byId, connect, edited, first, latest, movable, record, sum, text, union } from "../src/node.ts";

test("a rule gives the same text here as on a node", { timeout: 300_000 }, async (t) => {
  const { REJOIN_NODES = "", REJOIN_CA = "", REJOIN_TOKEN: token } = process.env;
  const tls = { ca: readFileSync(REJOIN_CA) };
  const client = await connect({ nodes: REJOIN_NODES.split(","), tls, token, timeoutMs: 20_000 });
  t.after(() => client.close());
  const { digest } = await client.pushScript("all.js", 'import { union } from "rejoin"; export const merge = union;');
  await client.createBucket("unions", { resolver: digest, edits: false });
  const unions = client.bucket("unions", text);

  const names = ["😀", "\ufffd", "\ud83d", "é", "10", "9", "", "a", "ab", "__proto__", "toJSON"];
  const a = [Object.fromEntries(names.map((name) => [name, 1])), [2n ** 64n], [1e20], [-1.5e300], [1e-7], -0, null];
  const b = [...names, '"\\\b\f\n\r\t\0\x1f\x7f\u2028', [Number.MAX_SAFE_INTEGER], [0.1 + 0.2], true, {}];
  for (const value of [a, b]) await unions.put("k", canonical(value), { w: 3 });
  const read = await unions.get("k");
  assert.equal(read.kind === "value" ? read.value : read, canonical(union(a, b)));
});

test("the canonical text tells doubles from BigInts, and refuses what JSON cannot hold", () => {
  assert.equal(canonical([1e20, 10n ** 20n]), "[1e+20,100000000000000000000]");
  assert.equal(canonical({ at: new Date(0), gone: undefined }), '{"at":"1970-01-01T00:00:00.000Z"}');
  const cycle: unknown[] = [];
  cycle.push(cycle);
  for (const value of [Number.NaN, [undefined], new Array(1), new Set(), new Map(), () => {}, cycle]) {
    assert.throws(() => canonical(value), /JSON cannot hold/);
  }
});

test("a rule takes an ancestor, and a script's exports have types", () => {
  type Post = { title: string; likes: number };
  const likes: Merge<number> = (a, b) => Math.max(a, b);
  const merge = record({ title: edited, likes }) satisfies Merge<Post>;
  const ancestor = { title: "Draft", likes: 1 };
  const renamed = { ...ancestor, title: "Final" };
  assert.deepEqual(merge(renamed, { ...ancestor, likes: 2 }, { ancestor }), { title: "Final", likes: 2 });
  assert.throws(() => merge(renamed, ancestor), /title/);

  ((state, title, { counter }) => ({ title, likes: state?.likes ?? counter })) satisfies Apply<Post, string>;
  ((state) => state.likes) satisfies View<Post, number>;
  ((old) => ({ likes: 0, ...old })) satisfies Upgrade<Post, { title: string }>;
  ({ tags: ["string"], status: new Set(["open"]) }) satisfies Shape;
  ({ siblings: [renamed, ancestor], ancestor, merged: renamed }) satisfies Case<Post>;
  ({ action: "delete", previous: ancestor, refused: "never" }) satisfies Case<Post>;
  // @ts-expect-error A case needs a result.
  ({ siblings: [renamed, ancestor] }) satisfies Case<Post>;
  // @ts-expect-error A validator refuses by throwing.
  ((next) => next.likes > 0) satisfies Validate<Post>;
  // @ts-expect-error A delete has no next value.
  ((next) => void next.likes) satisfies ValidateWrite<Post>;
  // @ts-expect-error A field takes a rule, not its name.
  assert.throws(() => record({ likes: "max" }), TypeError);
});

test("the rules of three-way saves have types, and `text` is both a rule and a codec", () => {
  const tasks = movable((self) => byId("id", record({ hours: sum, steps: self }, latest)));
  const merge = record({ tasks, tags: movable(union), done: movable(byId("id", latest)), notes: text, builder: first });
  assert.throws(() => merge({ notes: "a" }, { notes: "b" }), /`text` merges only saves/);
  assert.equal(text.decode(text.encode("é")), "é");
  // @ts-expect-error It takes a rule, not its name.
  assert.throws(() => movable("union"), TypeError);

  type Job = { hours: number };
  ((job, { stored }) => ({ hours: Math.max(job.hours, stored.hours ?? 0) })) satisfies Finish<Job>;
  // @ts-expect-error It returns the document.
  (() => {}) satisfies Finish<Job>;
  ({ from: { hours: 1 }, saves: [{ hours: 2 }, { hours: 2 }], merged: { hours: 3 } }) satisfies Case<Job>;
});
