// Which token each attempt of a write has, and how the write ends, with simulated nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "@connectrpc/connect";
import type { BatchResult } from "../src/batch.ts";
import type { Bucket, WriteOptions } from "../src/bucket.ts";
import { json } from "../src/codec.ts";
import { Quorum } from "../src/gen/rejoin/v1/kv_pb.js";
import { sleep } from "../src/nodes.ts";
import { type Answer, failure, RING_TIME_MS, type Setup, simulate } from "./stand-ins.ts";

const UNUSED = { outcome: "unknown", write_token: "unused" };
const SPENT = { write_token: "spent" };
const UNUSABLE = failure("TOKEN_UNUSABLE");
const UNUSABLE_UNUSED = failure("TOKEN_UNUSABLE", UNUSED);
const FULL = failure("DISK_FULL", { retry: "later" }, Code.ResourceExhausted);
const UNKNOWN = failure("OUTCOME_UNKNOWN", { outcome: "unknown" });
const refusal = (metadata = {}) => failure("CONDITION_FAILED", metadata, Code.FailedPrecondition);
const slow = (answer: Answer) => ({ afterMs: 400, answer });

async function only(results: Promise<BatchResult<unknown>[]>): Promise<void> {
  const [item] = await results;
  if (!item?.ok) throw item?.error;
}

function endOf(write: Promise<unknown>): Promise<string> {
  return write.then(
    () => "stored",
    ({ name }) => name,
  );
}

const WRITES: Record<string, (bucket: Bucket<string>, options?: WriteOptions) => Promise<unknown>> = {
  put: (bucket, options) => bucket.put("k", "v", options),
  delete: (bucket, options) => bucket.delete("k", options),
  operation: (bucket, options) => bucket.apply("k", {}, options),
  "batch of puts": (bucket, options) => only(bucket.batchPut([{ key: "k", value: "v" }], options)),
  "batch of operations": (bucket, options) => only(bucket.batchApply([{ key: "k", operation: {} }], options)),
};

/** The claim, the answers, the attempts as `trace` shows them, and the end. */
const STORIES = [
  ["is sent once to a healthy node", [], "a1!", "stored"],
  ["is repeated after a broken connection", ["break"], "a1! b1", "stored"],
  ["is repeated after an unknown outcome", [UNKNOWN], "a1! b1", "stored"],
  ["is repeated when it is late", ["hang", "hang"], "a1! b1 c1", "stored"],
  ["takes the late answer of its first attempt", [slow("ok"), "hang"], "a1! b1", "stored"],
  ["has a new token once it is settled", [FULL], "a1! b2!", "stored"],
  ["is refused by its sole attempt", [refusal()], "a1!", "RefusedError"],
  ["is refused once its token is spent", ["hang", refusal(SPENT)], "a1! b1", "RefusedError"],
  ["starts afresh once its token is spent", ["break", failure("NOT_STORED", SPENT)], "a1! b1 c2!", "stored"],
  ["goes on after a refusal that leaves it open", ["break", refusal(UNUSED), refusal()], "a1! b1 c1 b1", "stored"],
  ["is settled by the last attempt to end", [slow(refusal()), refusal(UNUSED)], "a1! b1", "RefusedError"],
  ["drops an unusable token for one attempt", [UNUSABLE, FULL], "a1! a b2!", "stored"],
  ["drops a token that is unusable and spent", ["break", failure("TOKEN_UNUSABLE", SPENT)], "a1! b1 b", "stored"],
  ["drops its token when the last attempt finds it unusable", [slow(UNUSABLE), UNUSABLE_UNUSED], "a1! b1 a", "stored"],
  ["keeps an unusable token after an unknown outcome", ["break", UNUSABLE_UNUSED], "a1! b1 c1", "stored"],
  ["keeps an unusable token beside a late attempt", ["hang", UNUSABLE_UNUSED], "a1! b1 c1", "stored"],
  ["is not repeated once it has lost its token", [UNUSABLE, "break"], "a1! a", "UnknownOutcomeError"],
  ["is not repeated when it is late without its token", [UNUSABLE, "hang"], "a1! a", "UnknownOutcomeError"],
] as const;

/** Without discovery, batches and single writes of the key `k` both try `a`, `b` and `c`, in this order. */
const SAME_ORDER = { nodes: ["b", "c", "a"].map((node) => `http://${node}.invalid`), discover: false };

for (const [name, write] of Object.entries(WRITES)) {
  for (const [claim, steps, trace, end] of STORIES) {
    test(`a ${name} ${claim}`, async (t) => {
      const world = await simulate(t, SAME_ORDER);
      world.steps.k = [...steps];
      assert.deepEqual([await world.run(endOf(write(world.bucket))), world.trace()], [end, trace]);
      assert.ok(world.sent.every(({ attempt }) => attempt.headers === undefined));
    });
  }

  test(`a ${name} that ends unsettled has an unknown outcome, whatever the other nodes say`, async (t) => {
    const world = await simulate(t, { timeoutMs: 60_000 });
    const missing = failure("NO_SUCH_BUCKET", UNUSED, Code.NotFound);
    for (const first of ["break", "hang"] as const) {
      for (const later of [refusal(UNUSED), FULL, missing, failure("FIRST_PRIMARY_UNREACHABLE")]) {
        world.sent.length = 0;
        world.steps.k = [first, ...Array(20).fill(later)];
        assert.equal(await world.run(endOf(write(world.bucket))), "UnknownOutcomeError");
        assert.match(world.trace(), /^.1!( .1){4,15}$/);
      }
    }
  });

  test(`a ${name} that is aborted or closed between two attempts has an unknown outcome`, async (t) => {
    const world = await simulate(t);
    const controller = new AbortController();
    for (const stop of [() => controller.abort(), () => world.client.close()]) {
      world.steps.k = ["break", ...Array(20).fill(FULL)];
      const end = endOf(write(world.bucket, controller.signal.aborted ? {} : { signal: controller.signal }));
      await world.run(sleep(200));
      stop();
      assert.equal(await world.run(end), "UnknownOutcomeError");
    }
  });

  test(`a ${name} cancels the attempts that no longer matter`, async (t) => {
    const world = await simulate(t);
    world.steps.k = ["hang", failure("NOT_STORED", SPENT), "hang"];
    const end = write(world.bucket);
    while (world.sent.length < 3) await world.run(sleep(1));
    const cancelled = () => world.sent.map(({ attempt }) => attempt.signal?.aborted);
    assert.deepEqual(cancelled(), [true, false, false]);
    await world.run(end);
    assert.deepEqual(cancelled(), [true, false, true, false]);
  });

  test(`a ${name} whose reply has another ring hash brings new processes into the tokens`, async (t) => {
    const world = await simulate(t);
    await world.run(sleep(1_000).then(() => write(world.bucket)));
    assert.equal(world.rings, 1);
    for (const member of world.ring.members) member.process += 10n;
    world.ring.tokenTimeMs = 5n;
    world.ringHash = 8n;
    await world.run(write(world.bucket).then(() => sleep(10)));
    await world.run(write(world.bucket));
    const [timeMs = 0, , ...processes] = world.lastToken();
    assert.deepEqual([world.rings, processes, timeMs < RING_TIME_MS], [2, [11, 12, 13], true]);
  });

  test(`without discovery, a ${name} follows the ring only in a bucket with tokens`, async (t) => {
    const world = await simulate(t, { discover: false, usesWriteTokens: false, tokenTimeMs: 0 });
    const writeAfter = (ms: number) => world.run(sleep(ms).then(() => write(world.bucket).then(() => sleep(10))));
    world.ringHash = 8n;
    world.ring.tokenTimeMs = 5n;
    for (let writes = 0; writes < 3; writes++) await writeAfter(11_000);
    assert.deepEqual([world.trace(), world.rings, world.descriptions], ["a a a", 1, 1]);
    world.usesWriteTokens = true;
    world.ringHash = 7n;
    await writeAfter(61_000);
    await writeAfter(0);
    assert.deepEqual([world.lastToken().length, world.rings, world.descriptions], [5, 2, 2]);
    world.usesWriteTokens = false;
    await writeAfter(61_000);
    assert.deepEqual([world.lastToken().length, world.rings, world.descriptions], [0, 2, 3]);
  });

  const WITHOUT: Record<string, [Setup, WriteOptions?]> = {
    "the bucket has the default options": [{ usesWriteTokens: false }],
    "the bucket has the default options, in a page": [{ usesWriteTokens: false, discover: false, isOfPage: true }],
    "only the bucket's properties ask for one": [{ usesWriteTokens: false, properties: { writeTokens: true } }],
    "the bucket cannot be described": [{ refusesToDescribe: true }],
    "tokens are off": [{ writeTokens: false }],
    "a member does not know tokens": [{ tokenTimeMs: 0 }],
    "the cluster has two nodes": [{ members: ["a", "b"] }],
    "the bucket has two replicas": [{ properties: { n: 2 } }],
    "the bucket's W is 1": [{ properties: { w: 1 } }],
    "its W is 1": [{}, { w: 1 }],
  };
  for (const [condition, [setup, options]] of Object.entries(WITHOUT)) {
    test(`a ${name} has no token and is not repeated if ${condition}`, async (t) => {
      const world = await simulate(t, setup);
      world.steps.k = ["hang"];
      assert.equal(await world.run(endOf(write(world.bucket, options))), "UnknownOutcomeError");
      assert.match(world.trace(), /^[abc]$/);
    });
  }
}

test("a token has the ring's time, a random number and the first three primaries", async (t) => {
  const world = await simulate(t, { members: ["a", "b", "c", "d"], properties: { n: 4, w: 1 } });
  const connectedAt = performance.now();
  const randoms = new Set<number | undefined>();
  for (let puts = 0; puts < 600; puts++) {
    await world.run(world.bucket.put("k", "v", { w: 2 }));
    randoms.add(world.lastToken()[1]);
  }
  const [timeMs, , ...processes] = world.lastToken();
  const sentAt = world.sent.at(-1)?.at ?? 0;
  assert.deepEqual([timeMs, processes, randoms.size], [RING_TIME_MS + sentAt - connectedAt, [1, 2, 3], 600]);
});

test("the deciders of a local quorum are in the zone that is tried first", async (t) => {
  const members = ["ax", "by", "cx", "dy", "ex", "fy"];
  const world = await simulate(t, { members, zone: "y", properties: { replicasPerZone: 3, quorum: Quorum.LOCAL } });
  const deciders = (options: WriteOptions) =>
    world.run(world.bucket.put("k", "v", options)).then(() => world.lastToken().slice(2));
  assert.deepEqual(await deciders({}), [2, 4, 6]);
  assert.deepEqual(await deciders({ quorum: "global" }), [1, 2, 3]);
  assert.deepEqual(await deciders({ requireFirstPrimary: true }), [1, 2, 3]);
  world.steps.k = [FULL, FULL, FULL];
  assert.deepEqual(await deciders({}), [1, 3, 5]);
});

test("only the primaries of each zone decide", async (t) => {
  const world = await simulate(t, { members: ["ax", "bx", "cy", "dz"], properties: { replicasPerZone: 1 } });
  await world.run(world.bucket.put("k", "v"));
  assert.deepEqual(world.lastToken().slice(2), [1, 3, 4]);
  await world.run(world.bucket.put("k", "v", { quorum: "local" }));
  assert.deepEqual(world.lastToken(), []);
});

test("an unusable token makes the client download the ring, and neither doubts the node nor costs attempts", async (t) => {
  const world = await simulate(t, { timeoutMs: 60_000 });
  world.steps.k = [UNUSABLE];
  await world.run(sleep(1_000).then(() => world.bucket.put("k", "v")));
  await world.run(world.bucket.put("k", "v"));
  assert.deepEqual([world.trace(), world.rings], ["a1! a a2!", 2]);
  world.sent.length = 0;
  world.steps.k = Array(20).fill([UNUSABLE, FULL]).flat();
  assert.deepEqual([await world.run(endOf(world.bucket.put("k", "v"))), world.sent.length], ["UnavailableError", 32]);
});

test("an exact bucket has its own retry and halved timeouts only without a token", async (t) => {
  const world = await simulate(t, { properties: { type: "counter", exact: true }, timeoutMs: 60_000 });
  world.steps.k = [UNUSABLE, "break"];
  await world.run(world.bucket.apply("k", {}));
  const isHalved = world.sent.map(({ attempt }) => attempt.timeoutMs <= 30_000);
  assert.deepEqual([world.trace(), isHalved], ["a1! a b", [false, true, true]]);
  world.sent.length = 0;
  world.steps.k = Array(20).fill(UNKNOWN);
  const unknown = { name: "UnknownOutcomeError", requestId: "id" };
  await assert.rejects(world.run(world.bucket.apply("k", {}, { requestId: "id" })), unknown);
  assert.match(world.trace(), /^.1!( .1){15}$/);
});

test("a save is repeated with its token", async (t) => {
  const world = await simulate(t, { properties: { edits: true } });
  const documents = world.client.session().bucket("b", json<object>());
  await world.run(documents.put("k", { a: 1 }));
  world.steps.k = ["break"];
  await world.run(documents.put("k", { a: 2 }));
  assert.deepEqual([world.trace(), world.sent.at(-1)?.request.$typeName], ["a1! a2! b2", "rejoin.v1.ApplyRequest"]);
});

test("a large write is late only later", async (t) => {
  const world = await simulate(t);
  world.steps.k = [slow("ok")];
  await world.run(world.bucket.put("k", "v".repeat(100_000)));
  assert.equal(world.trace(), "a1!");
});

test("only the repeats of late attempts are paid from the budget", async (t) => {
  const world = await simulate(t);
  for (const [answer, repeats] of [
    ["break", 150],
    ["hang", 100],
  ] as const) {
    world.sent.length = 0;
    const keys = Array.from({ length: 150 }, (_, index) => `${index}`);
    for (const key of keys) world.steps[key] = [answer];
    const puts = Promise.all(keys.map((key) => world.bucket.put(key, "v")));
    await world.run(sleep(2_000));
    assert.equal(world.sent.length, 150 + repeats);
    await world.run(puts);
  }
});

test("a repeat passes a frozen node by a probe", async (t) => {
  const world = await simulate(t);
  world.frozen.add("b");
  world.steps.k = ["hang"];
  await world.run(sleep(1_000).then(() => world.bucket.put("k", "v")));
  assert.equal(world.trace(), "a1! c1");
});

test("after OUTCOME_UNKNOWN, the node is probed at once and the next one is not", async (t) => {
  const world = await simulate(t);
  await world.run(world.bucket.put("other", "v").then(() => sleep(1_000)));
  await world.run(world.bucket.put("other", "v"));
  world.probed.length = 0;
  world.steps.k = [UNKNOWN];
  await world.run(world.bucket.put("k", "v"));
  assert.deepEqual([world.trace(), world.probed], ["a1! b1", ["a"]]);
});

test("with one address, only a write without a token waits for a probe", async (t) => {
  const world = await simulate(t, { discover: false });
  await world.run(world.bucket.put("k", "v").then(() => sleep(1_000)));
  await world.run(world.bucket.put("k", "v").then(() => sleep(1_000)));
  assert.deepEqual(world.probed, []);
  await world.run(world.bucket.put("k", "v", { w: 1 }));
  assert.deepEqual([world.trace(), world.probed], ["a1! a2! a", ["a"]]);
});

test("a repeat prefers a node that has no attempt in flight", async (t) => {
  const world = await simulate(t);
  world.steps.k = ["hang", refusal(UNUSED), refusal(UNUSED)];
  await world.run(world.bucket.put("k", "v"));
  assert.equal(world.trace(), "a1! b1 c1 b1");
});

test("a page never claims a sole attempt, because its browser may repeat one", async (t) => {
  const world = await simulate(t, { isOfPage: true });
  world.steps.k = [UNUSABLE_UNUSED, FULL, refusal(UNUSED)];
  await assert.rejects(world.run(world.bucket.put("k", "v")), { name: "RefusedError" });
  assert.equal(world.trace(), "a1 a b2");
});

test("in a page, only the items of a small batch have tokens", async (t) => {
  const world = await simulate(t, { isOfPage: true });
  for (const length of [8, 9]) await world.run(world.bucket.batchPut(Array(length).fill({ key: "k", value: "v" })));
  const hasToken = world.sent.map(({ request }) => request.writeToken.length > 0);
  assert.deepEqual(hasToken, [...Array(8).fill(true), ...Array(9).fill(false)]);
});

test("each item of a batch has its own token and its own end", async (t) => {
  const world = await simulate(t, SAME_ORDER);
  world.steps = { k: [], late: ["hang"], full: [FULL], refused: [refusal()] };
  // It outlasts all other items, and must be neither repeated nor cancelled.
  world.steps.plain = [UNUSABLE, { afterMs: 3_000, answer: "ok" }];
  world.steps.twice = ["hang", "hang"];
  const keys = Object.keys(world.steps);
  const results = await world.run(world.bucket.batchPut(keys.map((key) => ({ key, value: "v" }))));
  assert.deepEqual(
    keys.map((key) => world.trace(key)),
    ["a1!", "a1! b1", "a1! b2!", "a1!", "a1! b", "a1! b1 c1"],
  );
  assert.deepEqual(
    results.map(({ ok }) => ok),
    [true, true, true, false, true, true],
  );
  assert.equal(world.batches, 3);
  assert.equal(new Set(world.sent.slice(0, 6).map(({ request }) => request.writeToken.join())).size, 6);
});
