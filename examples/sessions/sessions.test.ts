// The session store and its service, against a real three-node cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { bytes, connect } from "rejoin-client";
import { Plugins } from "rejoin-client/proto/plugins";
import { startDevCluster } from "rejoin-client/testing";
import { createSessionServer } from "./src/server.ts";
import { keyOf, requireBucket, SessionStore } from "./src/store.ts";

const HOUR_MS = 3_600_000;
const PATIENT = { timeout: 120_000 };

const cluster = await startDevCluster({ deploy: new URL("buckets.toml", import.meta.url) });
after(() => cluster.stop());
const client = await connect({ nodes: cluster.nodes, timeoutMs: 20_000 });
await requireBucket(client);
const store = new SessionStore(client, { idleMs: HOUR_MS, lifetimeMs: 12 * HOUR_MS });
const stored = client.bucket("sessions", bytes);

async function login() {
  const session = await store.load(await store.login("anna"));
  assert.ok(session);
  return session;
}

test("a refresh moves the expiry, and not the end of the lifetime", async () => {
  const before = await login();
  await setTimeout(5);
  await store.refresh(before);
  const refreshed = await store.load(before.token);
  assert.ok(refreshed && refreshed.expiresAt > before.expiresAt);
  assert.equal(refreshed.endsAt, before.endsAt);
});

test("an idle session expires", PATIENT, async () => {
  const token = await new SessionStore(client, { idleMs: 100, lifetimeMs: HOUR_MS }).login("anna");
  while (await store.load(token)) await setTimeout(20);
});

test("a session ends with its lifetime, however often it is refreshed", PATIENT, async () => {
  const token = await new SessionStore(client, { idleMs: HOUR_MS, lifetimeMs: 300 }).login("anna");
  for (let session; (session = await store.load(token));) await store.refresh(session);
});

test("a plain delete would lose against a concurrent refresh", async () => {
  const session = await login();
  await stored.delete(keyOf(session.token), { context: session.context });
  await store.refresh(session);
  assert.equal((await store.load(session.token))?.user, "anna");
});

test("a logout wins over a concurrent refresh, and outlives the session", async () => {
  const session = await login();
  await store.logout(session.token);
  await store.refresh(session);
  assert.equal(await store.load(session.token), undefined);
  const read = await stored.get(keyOf(session.token));
  assert.ok(read.kind === "value", "the resolver merges the two");
  assert.ok(Number(read.expiresAt) >= session.endsAt);
});

test("a logout wins in a race with many refreshes", async () => {
  const session = await login();
  const refreshes = () => Array.from({ length: 4 }, () => store.refresh(session));
  await Promise.all([...refreshes(), store.logout(session.token), ...refreshes()]);
  assert.equal(await store.load(session.token), undefined);
});

test("a logout wins while the resolver is paused", async (t) => {
  const pause = (isPaused: boolean) =>
    client.call(Plugins, (plugins, attempt) => plugins.pause({ bucket: "sessions", isPaused }, attempt));
  await pause(true);
  t.after(() => pause(false));
  const session = await login();
  await store.logout(session.token);
  await store.refresh(session);
  assert.equal((await stored.get(keyOf(session.token))).kind, "siblings");
  assert.equal(await store.load(session.token), undefined);
});

test("a copy of the cookie is worthless after the logout", async (t) => {
  const server = createSessionServer(store).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const welcome = await fetch(`${url}/login?user=anna`, { method: "POST" });
  const headers = { cookie: welcome.headers.getSetCookie()[0]!.split(";")[0]! };
  assert.equal(await (await fetch(`${url}/me`, { headers })).text(), "you are anna\n");
  await fetch(`${url}/logout`, { method: "POST", headers });
  assert.equal((await fetch(`${url}/me`, { headers })).status, 401);
});

test("without its bucket, the application says what to run", async (t) => {
  const empty = await startDevCluster();
  t.after(() => empty.stop());
  const other = await connect({ nodes: empty.nodes, timeoutMs: 20_000 });
  t.after(() => other.close());
  await assert.rejects(requireBucket(other), /no bucket sessions; run `rejoin deploy buckets.toml`/);
});
