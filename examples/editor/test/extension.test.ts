// The extension under failures: real Hocuspocus servers and providers, and a real node behind a link that can be cut.
//
// The bucket has no type. Each put then stays a sibling, which shows exactly what the extension has sent, and is what it
// reads while a plugin is paused. Rereading is off, so only the watch can bring changes.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect as dial, createServer, type Socket } from "node:net";
import { after, type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { HocuspocusProvider, HocuspocusProviderWebsocket } from "@hocuspocus/provider";
import { Server } from "@hocuspocus/server";
import { type Bucket, bytes, connect, UnknownOutcomeError } from "rejoin-client";
import { Buckets } from "rejoin-client/proto/buckets";
import { startDevCluster } from "rejoin-client/testing";
import { applyUpdate, Doc, encodeStateAsUpdate, encodeStateVector, UndoManager } from "yjs";
import { Rejoin, type RejoinOptions } from "../extension/index.ts";
import { eventually, WAIT_MS_MAX } from "./waiting.ts";

const NAME = "plans/Tromsø 🚢";
const HOUR_MS = 3_600_000;
const IMAGE = { image: `data:image/png;base64,${"A".repeat(1_200_000)}` };

const cluster = await startDevCluster();
const client = await connect({ nodes: cluster.nodes, timeoutMs: WAIT_MS_MAX });

after(async () => {
  client.close();
  await cluster.stop();
});

test("without its bucket, a server says what to run", async () => {
  const server = fileURLToPath(new URL("../src/server.ts", import.meta.url));
  const command = [server, "documents", ...cluster.nodes];
  await assert.rejects(promisify(execFile)(process.execPath, command, { timeout: WAIT_MS_MAX }), {
    stderr: /no bucket documents; run `rejoin deploy buckets.toml`/,
  });
});

test("a burst of edits is one put, and what was read is not put back", async (t) => {
  const { bucket, server, openEditor } = await setUp(t);
  const editor = await openEditor();
  await bucket.put(NAME, updateWith("theirs"));
  await shows(editor, "theirs");
  const text = server.hocuspocus.documents.get(NAME)?.getText("text");
  for (const letter of " and ours") text?.insert(text.length, letter);
  await server.destroy();
  assert.equal(await storedText(bucket), "theirs and ours");
  const values = await storedValues(bucket);
  assert.deepEqual(values.map((value) => Buffer.from(value).includes("theirs")).sort(), [false, true]);
});

test("after an outage the edits of both sides arrive", async (t) => {
  const { bucket, link, hasReported, openEditor } = await setUp(t);
  const editor = await openEditor();
  link.cut();
  type(editor, "ours");
  await bucket.put(NAME, updateWith("theirs", "title"));
  await hasReported(/^storing/);
  link.heal();
  await shows(editor, "theirs", "title");
  await isStored(bucket, "ours");
});

test("a put with an unknown outcome is repeated", async (t) => {
  const { bucket, serverBucket, openEditor } = await setUp(t);
  const lost = new UnknownOutcomeError({ reason: "NO_ANSWER", message: "the connection broke" });
  const put = t.mock.method(serverBucket, "put");
  put.mock.mockImplementationOnce(() => Promise.reject(lost));
  type(await openEditor(), "ours");
  await isStored(bucket, "ours");
  for (const call of put.mock.calls) {
    assert.equal(call.arguments[2]?.omitValue, true);
    assert.equal(call.arguments[2]?.context, undefined);
  }
});

test("a read that missed a change is followed by another", async (t) => {
  const { bucket, serverBucket, openEditor } = await setUp(t, { rereadMs: 50 });
  const editor = await openEditor();
  const get = serverBucket.get.bind(serverBucket);
  let staleReads = 3;
  t.mock.method(serverBucket, "get", async (...request: Parameters<typeof get>) => {
    const read = await get(...request);
    return read.kind !== "absent" && staleReads-- > 0 ? { kind: "absent", context: "" } : read;
  });
  await bucket.put(NAME, updateWith("theirs"));
  await shows(editor, "theirs");
});

test("an edit that waited for a stored one is stored too", async (t) => {
  const { bucket, server, openEditor } = await setUp(t);
  await openEditor();
  const first = updateWith("theirs");
  const author = new Doc();
  applyUpdate(author, first);
  const before = encodeStateVector(author);
  author.getText("text").insert("theirs".length, " and ours");
  applyUpdate(server.hocuspocus.documents.get(NAME) as Doc, encodeStateAsUpdate(author, before));
  await bucket.put(NAME, first);
  await isStored(bucket, "theirs and ours");
});

test("a full backlog takes no more edits, and editors send them again later", async (t) => {
  const { bucket, link, server, openEditor } = await setUp(t, { unsavedBytesMax: 10 });
  const editor = await openEditor();
  link.cut();
  type(editor, "more than ten bytes");
  await eventually(() => assert.equal(editor.hasUnsyncedChanges, false));
  type(editor, ", and more");
  // Messages are handled in order, so the edit was turned away when this comes back.
  await new Promise((resolve) => {
    server.hocuspocus.configuration.extensions.push({ onStateless: async () => resolve(undefined) });
    editor.sendStateless("ping");
  });
  assert.equal(server.hocuspocus.documents.get(NAME)?.getText("text").toString(), "more than ten bytes");
  assert.equal(editor.hasUnsyncedChanges, true);
  link.heal();
  await isStored(bucket, "more than ten bytes, and more");
});

test("refused puts pause the editors, and puts and the watch recover with the bucket", async (t) => {
  const { bucket, server, hasReported, openEditor } = await setUp(t);
  const editor = await openEditor();
  await client.call(Buckets, (buckets, attempt) => buckets.remove({ bucket: bucket.name }, attempt));
  await hasReported(/^watching/);
  type(editor, "ours");
  await hasReported(/^storing.*NO_SUCH_BUCKET/);
  type(editor, ", and more");
  await eventually(() => assert.equal(server.hocuspocus.documents.get(NAME)?.getConnections()[0]?.readOnly, true));
  await client.createBucket(bucket.name, { r: 3, w: 3 });
  await isStored(bucket, "ours, and more");
  await bucket.put(NAME, updateWith("theirs", "title"));
  await shows(editor, "theirs", "title");
});

test("a shutdown waits until the edits are stored", async (t) => {
  const { bucket, link, server, hasReported, openEditor } = await setUp(t);
  const editor = await openEditor();
  link.cut();
  type(editor, "last words");
  await hasReported(/^storing/);
  const destroyed = server.destroy();
  await eventually(() => assert.equal(server.hocuspocus.getDocumentsCount(), 0));
  link.heal();
  await destroyed;
  assert.equal(await storedText(bucket), "last words");
});

test("a shutdown that cannot store fails, and names the document", async (t) => {
  const { link, server, openEditor } = await setUp(t, { shutdownMs: 100 });
  const editor = await openEditor();
  link.cut();
  type(editor, "last words");
  await eventually(() => assert.equal(editor.hasUnsyncedChanges, false));
  await assert.rejects(server.destroy(), { message: `edits of these documents may not be stored: ["${NAME}"]` });
});

test("a document that cannot be read is not opened empty", async (t) => {
  const { link, server } = await setUp(t);
  link.cut();
  await assert.rejects(server.hocuspocus.openDirectConnection(NAME), { name: "UnavailableError" });
});

test("an editor that connects during an outage sees no failed login, and gets the document afterwards", async (t) => {
  const { bucket, link, serverBucket, newEditor } = await setUp(t);
  await bucket.put(NAME, updateWith("theirs"));
  link.cut();
  const get = t.mock.method(serverBucket, "get");
  const editor = newEditor();
  const failures: unknown[] = [];
  editor.on("authenticationFailed", (failure: unknown) => failures.push(failure));
  await eventually(() => assert.ok(get.mock.callCount() >= 2 || failures.length > 0, "it tries again"));
  assert.deepEqual(failures, []);
  link.heal();
  await shows(editor, "theirs");
});

test("an image that is too large pauses only its author, until it is taken out again", async (t) => {
  const { bucket, hasReported, openEditor } = await setUp(t);
  const [author, other] = [await openEditor(), await openEditor()];
  const notices: unknown[] = [];
  author.on("stateless", ({ payload }: { payload: string }) => notices.push(JSON.parse(payload)));
  // An editor's history keeps deleted content, so the author goes on sending the image.
  const history = new UndoManager(author.document.getText("text"));
  author.document.getText("text").insertEmbed(0, IMAGE);
  await hasReported(/larger than 1000000 bytes|^storing/);
  type(other, "others type");
  await shows(author, "others type");
  await isStored(bucket, "others type");
  assert.deepEqual(notices, [{ error: "too-large", documentBytesMax: 1_000_000 }]);
  assert.equal(author.hasUnsyncedChanges, true);
  assert.deepEqual(other.document.getText("text").toDelta(), [{ insert: "others type" }]);

  history.undo();
  type(author, ", and so does the author");
  await isStored(bucket, "others type, and so does the author");
});

test("a large edit is turned away if it does not fit beside the others, but typing goes on", async (t) => {
  const { bucket, hasReported, openEditor } = await setUp(t, { documentBytesMax: 30_000 });
  const [first, second] = [await openEditor(), await openEditor()];
  const [page, note] = ["a".repeat(20_000), "b".repeat(15_000)];
  type(first, page);
  await shows(second, page);
  type(second, page);
  await hasReported(/larger than 30000 bytes/);
  type(first, note);
  await isStored(bucket, page + note);
});

test("a backlog that is too large for one put is stored in several", async (t) => {
  const { bucket, link, hasReported, openEditor } = await setUp(t);
  const editor = await openEditor();
  link.cut();
  for (const letter of "abc") {
    editor.document.getText("text").delete(0, editor.document.getText("text").length);
    type(editor, letter.repeat(400_000));
    await eventually(() => assert.equal(editor.hasUnsyncedChanges, false));
  }
  await hasReported(/^storing/);
  link.heal();
  await eventually(async () => assert.ok((await storedText(bucket)) === "c".repeat(400_000), "the last text"));
});

/** A new bucket, and a server that reaches it through a link. */
async function setUp(t: TestContext, options: Partial<RejoinOptions> = {}) {
  const bucket = client.bucket(randomUUID(), bytes);
  // With all replicas, no read is stale.
  await client.createBucket(bucket.name, { r: 3, w: 3 });
  const link = await openLink(new URL(cluster.nodes[0] as string));
  const serverClient = await connect({ nodes: link.url, discover: false, timeoutMs: WAIT_MS_MAX });
  const serverBucket = serverClient.bucket(bucket.name, bytes);
  const errors: string[] = [];
  const extension = new Rejoin({
    bucket: serverBucket,
    rereadMs: HOUR_MS,
    shutdownMs: WAIT_MS_MAX,
    onError: (error) => errors.push(error.message),
    ...options,
  });
  const server = new Server({ extensions: [extension] });
  await once(server.httpServer.listen(0, "127.0.0.1"), "listening");
  const url = `ws://127.0.0.1:${server.address.port}`;
  const editors: HocuspocusProvider[] = [];

  t.after(async () => {
    for (const editor of editors) {
      const { websocketProvider } = editor.configuration;
      editor.destroy();
      websocketProvider.destroy();
      // A reconnection that is already scheduled would revive it, and keep the process running.
      websocketProvider.connect = async () => {};
    }
    link.heal();
    // One test leaves edits that are not stored.
    await server.destroy().catch(() => {});
    serverClient.close();
    link.close();
  });

  function newEditor(): HocuspocusProvider {
    const websocketProvider = new HocuspocusProviderWebsocket({ url });
    const editor = new HocuspocusProvider({ websocketProvider, name: NAME });
    editors.push(editor);
    editor.attach();
    return editor;
  }

  async function openEditor(): Promise<HocuspocusProvider> {
    const editor = newEditor();
    await eventually(() => assert.equal(editor.synced && !editor.hasUnsyncedChanges, true));
    return editor;
  }

  const hasReported = (pattern: RegExp) =>
    eventually(() =>
      assert.ok(
        errors.some((error) => pattern.test(error)),
        errors.join("\n"),
      ),
    );
  return { bucket, serverBucket, link, server, newEditor, openEditor, hasReported };
}

/** A TCP proxy. While it is cut, it closes all connections. */
async function openLink(target: URL) {
  const sockets = new Set<Socket>();
  let isCut = false;
  const proxy = createServer((near) => {
    if (isCut) return near.destroy();
    const far = dial(Number(target.port), target.hostname);
    for (const socket of [near, far]) {
      sockets.add(socket.setNoDelay());
      socket.on("error", () => {});
      socket.on("close", () => {
        near.destroy();
        far.destroy();
      });
    }
    return near.pipe(far).pipe(near);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`,
    cut() {
      isCut = true;
      for (const socket of sockets) socket.destroy();
    },
    heal() {
      isCut = false;
    },
    close: () => proxy.close(),
  };
}

function type(editor: HocuspocusProvider, words: string): void {
  const text = editor.document.getText("text");
  text.insert(text.length, words);
}

function shows(editor: HocuspocusProvider, expected: string, field = "text"): Promise<void> {
  return eventually(() => assert.equal(editor.document.getText(field).toString(), expected));
}

/** An edit of somebody at another server. */
function updateWith(words: string, field = "text"): Uint8Array {
  const document = new Doc();
  document.getText(field).insert(0, words);
  return encodeStateAsUpdate(document);
}

async function storedValues(bucket: Bucket<Uint8Array>): Promise<Uint8Array[]> {
  const read = await bucket.get(NAME);
  if (read.kind === "absent") return [];
  return read.kind === "value" ? [read.value] : read.siblings.map(({ value }) => value);
}

async function storedText(bucket: Bucket<Uint8Array>): Promise<string> {
  const document = new Doc();
  for (const value of await storedValues(bucket)) applyUpdate(document, value);
  return document.getText("text").toString();
}

function isStored(bucket: Bucket<Uint8Array>, expected: string): Promise<void> {
  return eventually(async () => assert.equal(await storedText(bucket), expected));
}
