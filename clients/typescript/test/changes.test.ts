// The feeds of collections, over both transports. Runs under `cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import * as rejoin from "../src/node.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";

/** More than two connections carry. */
const FOLLOWERS = 150;
/** Shorter than a wait, so nothing passes because a wait has ended. */
const TIMEOUT_MS = 28_000;

const { REJOIN_NODES = "", REJOIN_CA = "", REJOIN_TOKEN } = process.env;
const oneNode = { nodes: REJOIN_NODES.split(",", 1), discover: false, token: REJOIN_TOKEN, timeoutMs: TIMEOUT_MS };
const transports = {
  grpc: () => rejoin.connect({ ...oneNode, tls: { ca: readFileSync(REJOIN_CA) } }),
  web: () => web.connect({ ...oneNode, fetch: fetchTrusting(readFileSync(REJOIN_CA)) }),
};

async function catchUp(feed: AsyncGenerator<rejoin.ChangePage<string>, void>): Promise<void> {
  while (!(await feed.next()).value?.caughtUp);
}

for (const [transport, connect] of Object.entries(transports)) {
  test(`waiting collections block no put, and can be ended, over ${transport}`, { timeout: TIMEOUT_MS }, async (t) => {
    const client = await connect();
    t.after(() => client.close());
    const name = randomUUID();
    await client.createBucket(name, { w: 3, changesMs: 3_600_000, collectionSeparator: "/" });
    const bucket = client.bucket(name, rejoin.text);
    await bucket.put("other/a", "milk");
    // Each request of `fetch` costs a TLS handshake, and its connections are not the client's concern.
    const count = transport === "grpc" ? FOLLOWERS : 3;
    const first = new AbortController();
    const feeds = Array.from({ length: count }, (_, index) =>
      bucket.changes({ collection: `${index}`, signal: index === 0 ? first.signal : undefined }),
    );
    await Promise.all(feeds.map(catchUp));
    const outcomes = feeds.map(async (feed) => {
      try {
        for await (const { changes } of feed) if (changes.length > 0) return changes.map(({ key }) => key);
      } catch (error) {
        return error instanceof rejoin.RejoinError ? error.reason : error;
      }
    });

    await bucket.put(`${count - 1}/a`, "milk");
    assert.deepEqual(await outcomes.pop(), [`${count - 1}/a`]);
    await bucket.put("other/b", "milk");
    first.abort("left");
    assert.equal(await outcomes.shift(), "left");
    client.close();
    assert.deepEqual(new Set(await Promise.all(outcomes)), new Set(["CLOSED"]));
  });
}
