// The cluster of REJOIN_NODES, over HTTP. Each type has a bucket of its own name.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { CLIENTS } from "./clients.js";

export const NODES = process.env.REJOIN_NODES?.split(",") ?? [];
// On a busy machine an unoptimised node compiles a library for minutes.
const PATIENCE_MS = 600_000;
const RETRY_MS = 200;

/** Sends a request once. */
export async function send(node, path, init) {
  const response = await fetch(`${NODES[node % NODES.length]}/v1/buckets/${path}`, init);
  const body = Buffer.from(await response.arrayBuffer());
  return { status: response.status, headers: response.headers, body };
}

/** Repeats a request while the node is busy or `isEarly` holds. Updates are idempotent, so an unknown outcome is no risk. */
export async function request(node, path, init, isEarly = () => false) {
  const deadline = Date.now() + PATIENCE_MS;
  for (;;) {
    const reply = await send(node, path, init);
    if (!([429, 503, 504].includes(reply.status) || isEarly(reply)) || Date.now() > deadline) return reply;
    request.retries++;
    await sleep(RETRY_MS);
  }
}
request.retries = 0;

/** Creates the bucket, and waits until every node knows it. */
export async function createBucket(type, settings = {}, bucket = type) {
  const isCompiling = ({ body }) => body.includes("STAGING");
  const created = await request(0, bucket, { method: "PUT", body: JSON.stringify({ type, ...settings }) }, isCompiling);
  // An attempt that timed out may have created it.
  assert.ok(created.status < 300 || created.body.includes("BUCKET_EXISTS"), `${created.status} ${created.body}`);
  for (const node of NODES.keys()) {
    await request(node, `${bucket}/keys?page_size=1`, {}, ({ status }) => status === 404);
  }
}

export function tryPut(node, type, key, body) {
  return request(node, `${type}/keys/${key}`, { method: "PUT", body, headers: { Prefer: "return=minimal" } });
}

export async function put(node, type, key, body) {
  const reply = await tryPut(node, type, key, body);
  assert.equal(reply.status, 200, `${reply.body}`);
}

/** Puts what all clients of the type start from, if there is such a thing. */
export async function putStart(type, key) {
  if (CLIENTS[type].start) await put(0, type, key, CLIENTS[type].start);
}

export async function get(node, type, key) {
  const reply = await request(node, `${type}/keys/${key}`);
  assert.equal(reply.status, 200, `${reply.body}`);
  return reply.body;
}

/** Requires that every node returns one stored value, in which a new client finds this text. Returns the value's size. */
export async function assertText(type, key, expected) {
  let size = 0;
  for (const node of NODES.keys()) {
    // A merge that misses its deadline leaves the siblings to the next.
    const raw = await request(node, `${type}/keys/${key}?raw=true&r=3`, {}, ({ status }) => status === 300);
    assert.equal(raw.status, 200, `${raw.body}`.slice(0, 500));
    for (const value of [raw.body, await get(node, type, key)]) {
      const reader = new CLIENTS[type]();
      reader.load(value);
      assert.equal(reader.text(), expected);
    }
    size = raw.body.length;
  }
  return size;
}
