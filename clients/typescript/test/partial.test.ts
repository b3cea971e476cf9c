// Reads of a bucket with one replica, over both transports, in a cluster of its own that loses a node.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import * as grpc from "../src/node.ts";
import * as web from "../src/web.ts";

const CLUSTER = fileURLToPath(new URL("../../conformance/cluster.py", import.meta.url));
const KEYS = Array.from({ length: 30 }, (_, number) => String(number));

async function drain(listing: grpc.Listing<unknown>) {
  let count = 0;
  for await (const _ of listing) count++;
  return { count, isPartial: listing.isPartial };
}

test("without its owner a key is unconfirmed, and a listing fails or is partial", { timeout: 300_000 }, async (t) => {
  // The cluster runs until its input is closed.
  const command = ["sh", "-c", "echo $REJOIN_NODES $REJOIN_PIDS; cat"];
  const cluster = spawn(CLUSTER, command, { stdio: ["pipe", "pipe", "inherit"] });
  t.after(() => cluster.stdin.end());
  const [line] = await once(createInterface(cluster.stdout), "line");
  const [nodes, pids] = line.split(" ").map((list: string) => list.split(","));
  const options = { nodes, timeoutMs: 10_000 };
  const clients = [await grpc.connect(options), await web.connect(options)] as const;
  for (const client of clients) t.after(() => client.close());

  await clients[0].createBucket("single", { n: 1, r: 1, w: 1 });
  const single = clients[0].bucket("single", grpc.text);
  for (const key of KEYS) await single.put(key, "v");
  assert.deepEqual(await drain(single.keys({ allowPartial: true })), { count: KEYS.length, isPartial: false });
  const partial = { allowPartial: true };
  assert.equal("isUnconfirmed" in (await single.get("missing", partial)), false);
  process.kill(Number(pids.at(-1)), "SIGKILL");
  while ((await single.batchGet(KEYS, partial)).some((item) => !item.ok)) t.signal.throwIfAborted();

  for (const client of clients) {
    const bucket = client.bucket("single", grpc.text);
    const items = await bucket.batchGet(KEYS, partial);
    const reads = items.map((item) => (item.ok ? item.result : assert.fail(item.error)));
    for (const read of reads) assert.equal(read.isUnconfirmed ?? false, read.kind === "absent");
    const hidden = KEYS.filter((_, index) => reads[index]?.isUnconfirmed);
    assert.ok(hidden[0]);
    assert.equal((await bucket.get(hidden[0], partial)).isUnconfirmed, true);
    const { view, isUnconfirmed } = await client.counter("single").getDetailed(hidden[0], partial);
    assert.deepEqual([view, isUnconfirmed], [0, true]);
    const refusal = { name: "UnavailableError", reason: "NO_WHOLE_REPLICA" };
    await assert.rejects(client.counter("single").get(hidden[0]), refusal);

    for (const method of ["scan", "keys"] as const) {
      await assert.rejects(drain(bucket[method]()), refusal);
      const rest = await drain(bucket[method]({ allowPartial: true, pageSize: 4 }));
      assert.deepEqual(rest, { count: KEYS.length - hidden.length, isPartial: true });
      const none = await drain(bucket[method]({ allowPartial: true, prefix: "missing" }));
      assert.deepEqual(none, { count: 0, isPartial: true });
    }
  }
});
