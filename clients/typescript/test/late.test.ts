// Late requests, doubted nodes, dead connections and feeds, with simulated nodes and a simulated clock.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Code } from "@connectrpc/connect";
import { runBatch } from "../src/batch.ts";
import type { Attempt, BatchReply, Channel } from "../src/channel.ts";
import { type CallPlan, Nodes, sleep } from "../src/nodes.ts";
import { NodeStatus } from "../src/retry.ts";
import { WaitingTime, WaitingTimes } from "../src/waiting-times.ts";
import { useClock } from "./clock.ts";

const URLS = ["http://a.invalid", "http://b.invalid", "http://c.invalid"] as const;
const [A, B, C] = URLS;
const READ: CallPlan = { effect: "read", kind: "get" };
const WRITE: CallPlan = { effect: "write", kind: "put" };
const FEED: CallPlan = { effect: "idempotent", longPoll: { extraMs: 0 }, timeoutMs: 60_000 };

/** Three nodes, which every request tries in the same order. */
function simulate(t: TestContext) {
  const world = {
    run: useClock(t),
    frozen: new Set<string>(),
    /** Connections that carry nothing any more. */
    dead: new Set<Channel>(),
    open: new Set<Channel>(),
    refusals: new Map<string, string>(),
    delayMs: (): number => 2,
    sent: [] as string[],
    probed: [] as string[],
    inFlight: 0,
    nodes: new Nodes({ nodes: URLS, discover: false }, dial),
    /** Resolves to the address that has answered. */
    request: (plan: CallPlan): Promise<string> =>
      world.nodes.call(plan, async (channel, attempt) => {
        world.sent.push(channel.url);
        await exchange(channel, world.delayMs(), attempt);
        const reason = world.refusals.get(channel.url);
        const retry = reason === "DISK_FULL" || reason === "OVERLOADED" ? "later" : "elsewhere";
        if (reason)
          throw new NodeStatus("", { code: Code.Unavailable, reason, metadata: { outcome: "not-stored", retry } });
        return channel.url;
      }),
    async repeat(count: number, plan: CallPlan): Promise<string[]> {
      const answers = [];
      while (answers.length < count) answers.push(await world.request(plan));
      return answers;
    },
    async warmUp(plan: CallPlan): Promise<void> {
      await world.run(world.repeat(5, plan));
      world.sent.length = world.probed.length = 0;
    },
  };
  async function exchange(channel: Channel, delayMs: number, { timeoutMs, signal }: Attempt): Promise<void> {
    const isLost = world.frozen.has(channel.url) || world.dead.has(channel) || delayMs > timeoutMs;
    world.inFlight++;
    await sleep(isLost ? timeoutMs : delayMs, signal);
    world.inFlight--;
    if (isLost || signal?.aborted) throw new Error("no answer");
  }
  function dial(url: string): Channel {
    const parts: Partial<Channel> = {
      url,
      async open() {},
      probe(signal) {
        world.probed.push(url);
        return exchange(channel, 1, { timeoutMs: 1e9, signal });
      },
      withdrawWaiting() {},
      close: () => void world.open.delete(channel),
    };
    const channel = parts as Channel;
    world.open.add(channel);
    return channel;
  }
  t.after(() => world.nodes.close());
  return world;
}

test("a waiting time follows the round trips", async (t) => {
  const run = useClock(t);
  const time = new WaitingTime();
  const after = (roundTripMs: number, beganWithMs = time.ms) => {
    time.onAnswer(roundTripMs, beganWithMs);
    return time.ms;
  };
  assert.deepEqual([time.ms, after(1_000), after(512), after(900), after(900)], [250, 2_000, 1_024, 1_024, 1_024]);
  assert.deepEqual([after(1), after(2_000), after(1e6), after(200, 100)], [1_023, 3_000, 18_000, 18_000]);
  await run(sleep(60_000));
  assert.equal(after(1), 4_500);
  for (let answers = 0; answers < 10_000; answers++) after(1);
  assert.equal(time.ms, 25);
});

test("the number of waiting times is bounded", () => {
  const times = new WaitingTimes();
  times.of("first").onAnswer(1, 250);
  assert.equal(times.of("first").ms, 25);
  for (let kind = 0; kind < 1_024; kind++) times.of(`${kind}`);
  assert.equal(times.of("first").ms, 250);
});

test("a slow, healthy node gets under 1 % of the reads repeated", async (t) => {
  const world = simulate(t);
  let seed = 1;
  const random = () => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed / 2_147_483_647;
  };
  // Above the first waiting time, and with a long tail.
  world.delayMs = () => 300 - 200 * Math.log(random());
  await world.run(Promise.all(Array.from({ length: 8 }, () => world.repeat(1_000, { ...READ, timeoutMs: 60_000 }))));
  const repeats = world.sent.length - 8_000;
  assert.ok(repeats > 0 && repeats < 80, `${repeats} repeats`);
});

test("one read meets a frozen node, and the node is used again when it thaws", async (t) => {
  const world = simulate(t);
  await world.warmUp(READ);
  world.frozen.add(A);
  await world.run(world.repeat(3, { ...READ, timeoutMs: 40 }));
  assert.deepEqual([world.sent, world.probed], [[A, B, B, B], [A]]);
  await world.run(sleep(60_000));
  assert.deepEqual([world.probed, world.inFlight, world.open.size], [[A, A], 0, 2], "an idle client sends nothing");
  world.frozen.clear();
  assert.deepEqual(await world.run(world.repeat(2, READ)), [B, A]);
});

test("a waiting time beyond the timeout fails no read", async (t) => {
  const world = simulate(t);
  world.frozen.add(A);
  assert.equal(await world.run(world.request({ ...READ, timeoutMs: 100 })), B);
});

test("one freeze after another does not lengthen the waiting time", async (t) => {
  const world = simulate(t);
  await world.warmUp(READ);
  for (let freezes = 0; freezes < 12; freezes++) {
    world.frozen.add(A);
    const start = performance.now();
    await world.run(world.request(READ));
    assert.ok(performance.now() - start < 35, `freeze ${freezes}`);
    world.frozen.clear();
    await world.run(sleep(3_000).then(() => world.repeat(5, READ)));
  }
});

test("a copy says how many attempts are in flight", async (t) => {
  const world = simulate(t);
  const copies: unknown[] = [];
  await world.run(
    world.nodes.call(READ, async (_channel, { headers, signal }) => {
      if (copies.push(headers?.["rejoin-copies"]) < 3) await sleep(60_000, signal);
    }),
  );
  assert.deepEqual(copies, [undefined, "1", "2"]);
});

test("only the first attempt may use a shared stream", async (t) => {
  const world = simulate(t);
  const alone: unknown[] = [];
  const refusal = { code: Code.Unavailable, reason: "TOO_FEW_REPLICAS", metadata: { outcome: "not-stored" } };
  await world.run(
    world.nodes.call(READ, async (_channel, { isAlone }) => {
      if (alone.push(isAlone) < 3) throw new NodeStatus("", refusal);
    }),
  );
  assert.deepEqual(alone, [false, true, true]);
});

test("the probes of a frozen node become rare", async (t) => {
  const world = simulate(t);
  world.frozen.add(A);
  world.delayMs = () => 20;
  await world.run(world.repeat(3_000, READ));
  // In a minute, six to nine on two connections each.
  assert.ok(world.probed.length >= 12 && world.probed.length <= 18, `${world.probed.length} probes`);
});

test("a late write without a token is not sent again, and the next one goes elsewhere", async (t) => {
  const world = simulate(t);
  await world.warmUp(WRITE);
  world.frozen.add(A);
  const lost = assert.rejects(world.request(WRITE), { name: "UnknownOutcomeError" });
  await world.run(Promise.all([lost, sleep(30).then(() => world.request(WRITE))]));
  assert.deepEqual(world.sent, [A, B]);
});

test("a write goes to the first quiet node that answers a probe, or to none", async (t) => {
  const world = simulate(t);
  await world.warmUp(WRITE);
  await world.run(sleep(500));
  world.frozen.add(A).add(B);
  await world.run(world.request({ ...WRITE, timeoutMs: 80 }));
  assert.deepEqual([world.probed, world.sent], [[A, B, C], [C]]);
  await world.run(sleep(500));
  world.frozen.add(C);
  await assert.rejects(world.run(world.request(WRITE)), { name: "UnavailableError", reason: "UNREACHABLE" });
  assert.deepEqual(world.sent, [C]);
});

test("a node without a quorum goes last, and a full one does not", async (t) => {
  const world = simulate(t);
  world.refusals.set(A, "DISK_FULL").set(B, "TOO_FEW_REPLICAS");
  await world.run(world.repeat(2, READ));
  assert.deepEqual([world.sent, world.probed, performance.now()], [[A, B, C, A, C], [], 10]);
});

test("beyond the budget, late reads wait for half of their time", async (t) => {
  const world = simulate(t);
  await world.warmUp(READ);
  world.frozen.add(A);
  const reads = Promise.all(Array.from({ length: 150 }, () => world.request(READ)));
  await world.run(sleep(2_000));
  assert.equal(world.sent.length, 150 + 100);
  assert.deepEqual(new Set(await world.run(reads)), new Set([B]));
});

test("just after OVERLOADED, a late read is not repeated", async (t) => {
  const world = simulate(t);
  await world.warmUp(READ);
  world.refusals.set(A, "OVERLOADED");
  await world.run(world.request(READ));
  world.refusals.clear();
  world.delayMs = () => 200;
  await world.run(world.request(READ));
  assert.deepEqual(world.sent, [A, B, A]);
});

for (const [name, plan] of Object.entries({ reads: READ, writes: WRITE })) {
  test(`${name} go on within 300 ms after all connections have died`, async (t) => {
    const world = simulate(t);
    await world.warmUp(plan);
    for (const url of URLS) world.dead.add(world.nodes.peer(url).channel);
    await world.run(sleep(1_000));
    // More than the budget pays for.
    await world.run(Promise.all(Array.from({ length: 200 }, () => world.request({ ...plan, timeoutMs: 300 }))));
    await world.run(sleep(2_000));
    assert.equal(world.open.size, 3);
    assert.ok(!world.dead.has(world.nodes.peer(A).channel));
  });
}

test("a replaced connection stays open for its write", async (t) => {
  const world = simulate(t);
  await world.warmUp(WRITE);
  const old = world.nodes.peer(A).channel;
  world.delayMs = () => 1_000;
  const write = world.request(WRITE);
  await world.run(sleep(1));
  world.dead.add(old);
  await world.run(sleep(500));
  assert.deepEqual([world.nodes.peer(A).channel === old, world.open.has(old)], [false, true]);
  await world.run(write);
  assert.deepEqual([world.sent, world.open.has(old)], [[A], false]);
});

test("a feed stays at a quiet node, leaves a frozen one, and starts again on a new connection", async (t) => {
  const world = simulate(t);
  await world.warmUp(READ);
  world.delayMs = () => 10_000;
  const page = world.request(FEED);
  await world.run(sleep(3_000));
  assert.deepEqual([world.sent, new Set(world.probed)], [[A], new Set([A])]);
  world.frozen.add(A);
  await world.run(sleep(1_300));
  assert.deepEqual(world.sent, [A, B]);
  world.dead.add(world.nodes.peer(B).channel);
  await world.run(sleep(800));
  assert.deepEqual(world.sent, [A, B, B]);
  assert.equal(await world.run(page), B);
});

test("a batch of gets takes each item from the attempt that answers it first", async (t) => {
  const { nodes, run } = simulate(t);
  async function* replies({ url }: Channel, count: number, { signal }: Attempt): AsyncIterable<BatchReply<string>> {
    for (let index = 0; index < count; index++) {
      await sleep(url === A ? 200 : 100, signal);
      yield { index, response: url };
    }
  }
  const requests = Array(4).fill({ key: new Uint8Array() });
  const results = await run(
    runBatch(nodes, READ, {
      requests,
      send: async (channel, { length }, attempt) => replies(channel, length, attempt),
    }),
  );
  assert.deepEqual(
    results.map((item) => item.ok && item.result),
    [A, B, B, B],
  );
});
