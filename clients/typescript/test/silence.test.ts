// Silent nodes and connections, with real sockets.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer, type Http2Session, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { Bucket } from "../src/bucket.ts";
import { text } from "../src/codec.ts";
import { GrpcChannel } from "../src/grpc.ts";
import { Nodes } from "../src/nodes.ts";
import { STREAMS_MAX } from "../src/session-manager.ts";

/** Answers every call with an empty message, except on the connections that are silent. */
async function serve(t: TestContext) {
  const server = createServer({ settings: { maxConcurrentStreams: STREAMS_MAX } }).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const node = { url, sessions: [] as Http2Session[], silentSessions: 0, puts: 0 };
  server.on("session", (session) => node.sessions.push(session));
  server.on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => {}).resume();
    if (headers[":path"]?.endsWith("/Put")) node.puts++;
    if (node.sessions.indexOf(stream.session as Http2Session) < node.silentSessions) return;
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    stream.end(Buffer.alloc(5));
  });
  return node;
}

function connect(t: TestContext, urls: string[]) {
  const options = { nodes: urls, discover: false, timeoutMs: 60_000 };
  const nodes = new Nodes(options, (url) => new GrpcChannel(url, { pipelining: false }));
  t.after(() => nodes.close());
  return { nodes, bucket: new Bucket("b", { nodes, codec: text }) };
}

test("a client whose connections are all silent gets and puts on new ones", async (t) => {
  const servers = [await serve(t), await serve(t)];
  const { bucket } = connect(
    t,
    servers.map(({ url }) => url),
  );
  await Promise.all([bucket.get("a"), bucket.get("b")]);
  for (const server of servers) server.silentSessions = server.sessions.length;
  assert.equal((await bucket.get("a")).kind, "absent");
  await bucket.put("a", "v");
  assert.deepEqual(servers.map(({ puts }) => puts).sort(), [0, 1]);
});

test("puts that wait for room at a frozen node move on, and those in flight do not", async (t) => {
  const [frozen, healthy] = [await serve(t), await serve(t)];
  const { nodes, bucket } = connect(t, [frozen.url, healthy.url]);
  // An even sum of bytes leads to the first node.
  await bucket.get("b");
  frozen.silentSessions = Infinity;
  nodes.peer(frozen.url).onAnswer(false);
  const puts = Array.from({ length: STREAMS_MAX + 10 }, () =>
    bucket.put("b", "v").then(
      () => "stored",
      (error) => error.outcome,
    ),
  );
  assert.deepEqual(await Promise.all(puts.slice(STREAMS_MAX)), Array(10).fill("stored"));
  nodes.close();
  assert.deepEqual(await Promise.all(puts.slice(0, STREAMS_MAX)), Array(STREAMS_MAX).fill("unknown"));
  assert.equal(healthy.puts, 10);
});

test("an unanswered probe does not keep the process running", { timeout: 60_000 }, async (t) => {
  const frozen = await serve(t);
  frozen.silentSessions = Infinity;
  const program = `import { GrpcChannel } from "${new URL("../src/grpc.ts", import.meta.url)}";
    void new GrpcChannel("${frozen.url}", {}).probe(new AbortController().signal).finally(() => console.log("ended"));`;
  const command = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, command, { signal: t.signal });
  assert.equal(stdout, "");
});
