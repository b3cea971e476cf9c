// An application's test with `startDevCluster`: each side of a partition takes a cart, and they merge after it.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { connect, text } from "rejoin-client";
import { startDevCluster } from "rejoin-client/testing";

const cluster = await startDevCluster({ faults: true });
const first = await connect({ nodes: cluster.nodes[0], discover: false, timeoutMs: 30_000 });
const third = await connect({ nodes: cluster.nodes[2], discover: false, timeoutMs: 30_000 });
await first.createBucket("carts", { resolver: "shopping-cart", edits: false, r: 1, w: 1 });
const left = first.bucket("carts", text);
const right = third.bucket("carts", text);
await left.put("ready", '{"items":{}}', { w: 3 });
await assert.rejects(cluster.isolate("n4"), /no such node/);
await cluster.isolate("n3");
await right.put("anna", '{"items":{"eggs":12}}');
await left.put("anna", '{"items":{"bread":2}}', { w: 2 });
assert.equal((await left.get("anna", { r: 2 })).value, '{"items":{"bread":2}}');
assert.equal((await right.get("anna")).value, '{"items":{"eggs":12}}');
await cluster.heal();
const signal = AbortSignal.timeout(120_000);
for (const side of [left, right]) {
  while ((await side.get("anna")).value !== '{"items":{"bread":2,"eggs":12}}') await setTimeout(100, null, { signal });
}
first.close();
third.close();
await cluster.stop();
await assert.rejects(cluster.heal(), /has ended/);
