// Answers the requests of `clients/conformance` with this client. Its README describes the protocol.
//
// usage: adapter.ts grpc|grpc-web

import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { PassThrough } from "node:stream";
import * as grpc from "../src/node.ts";
import type { BatchResult, Client, Codec, Key, Read, Session, WatchEvent, Written } from "../src/node.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";
import { model, STEPS } from "./model.ts";

/** Its fields depend on `op`. */
type Request = Record<string, any>;

type FeedEvent = { kind: "changed"; key: Key; isLive: boolean };

const latin1: Codec<string> = {
  contentType: "",
  encode: (value) => Buffer.from(value, "latin1"),
  decode: (bytes) => Buffer.from(bytes).toString("latin1"),
};
const ERROR_CLASSES: Record<string, string> = {
  RefusedError: "refused",
  UnavailableError: "unavailable",
  UnknownOutcomeError: "unknown-outcome",
};

const clients = new Map<string, Client>();
const sessions = new Map<string, Session>();
const documents = new Map<string, grpc.OpenDocument<Request>>();
/** Of each document: the value that it was opened with, and a copy of that. */
const held = new Map<string, { kept: Request; copy: Request }>();
const watches = new Map<string, AsyncIterator<WatchEvent | FeedEvent>>();

const operations: Record<string, (request: Request) => Promise<object | void>> = {
  async connect({ client, nodes, timeout_ms: timeoutMs, ca_file: caFile, token, pipelining, zone, ...rest }) {
    const ca = caFile && (await readFile(caFile));
    const options = { nodes, timeoutMs, token, zone, writeTokens: rest.write_tokens };
    const isWeb = process.argv[2] === "grpc-web";
    clients.set(
      client,
      await (isWeb
        ? web.connect({ ...options, zone: zone ?? process.env.REJOIN_ZONE, fetch: fetchTrusting(ca) })
        : grpc.connect({ ...options, pipelining, tls: ca && { ca } })),
    );
  },
  create_bucket: ({ client, bucket, n, resolver, type, exact, collection_separator: collectionSeparator, ...rest }) =>
    clients.get(client)!.createBucket(bucket, {
      n,
      resolver,
      type,
      exact,
      edits: rest.edits,
      ifAbsent: rest.if_absent,
      writeTokens: rest.write_tokens,
      collectionSeparator,
      replicasPerZone: rest.replicas_per_zone,
      ...zonesOf(rest),
    }),
  push_plugin: async ({ client, file }) => clients.get(client)!.pushPlugin(await readFile(file)),
  get: async (request) =>
    readReply(
      await bucketOf(request).get(latin1.encode(request.key), { r: request.r, raw: request.raw, ...zonesOf(request) }),
    ),
  async put(request) {
    const { key, value, context, w, content_type: contentType, metadata, ttl_ms: ttlMs } = request;
    return writeReply(
      await bucketOf(request).put(latin1.encode(key), value, {
        context,
        w,
        contentType,
        metadata,
        ttlMs,
        omitValue: request.omit_value,
        ...orderOf(request),
      }),
    );
  },
  delete: async (request) =>
    writeReply(
      await bucketOf(request).delete(latin1.encode(request.key), { context: request.context, ...orderOf(request) }),
    ),
  async apply(request) {
    const requestId = request.request_id && latin1.encode(request.request_id);
    const options = { requestId, context: request.context, omitValue: request.omit_value, ...orderOf(request) };
    return applyReply(await bucketOf(request).apply(latin1.encode(request.key), request.operation, options));
  },
  async typed({ client, bucket, key, type, method, arguments: given = [] }) {
    const takesMembers = ["set.add", "set.remove", "map.add", "map.discard", "map.fields"].includes(
      `${type}.${method}`,
    );
    const values = takesMembers ? [...given.slice(0, -1), given.slice(-1)] : given;
    const handle: Request = clients.get(client)![type as "counter"](bucket);
    return { view: (await handle[method](key, ...values)) ?? null };
  },
  open: async (request) => hold(request.document, await documentsOf(request).open(request.key)),
  restore: async (request) => hold(request.document, documentsOf(request).restore(request.dump)),
  async edit({ document: name, set, remove = [], steps = [], kept: isKept, method, condition }) {
    const document = documents.get(name)!;
    const { kept, copy } = held.get(name)!;
    if (isKept) document.value = kept;
    const value = method === "save_copy" ? copy : document.value;
    Object.assign(value, set);
    for (const field of remove) delete value[field];
    for (const [step, ...given] of steps) STEPS[step]!(value as never, ...(given as never[]));
    if (method === "dump") return { dump: document.dump() };
    const options = condition === "if-context" ? ({ onlyIf: "unchanged" } as const) : {};
    await (method === "save_copy" ? document.saveCopy(copy, options) : document[method as "save"](options));
    return documentReply(document);
  },
  async count_field({ client, bucket, key, field }) {
    const counts = clients.get(client)!.bucket(bucket, grpc.json<Request>());
    return writeReply(await counts.update(key, (old = {}) => ({ ...old, [field]: (old[field] ?? 0) + 1 })));
  },
  async count(request) {
    const updated = await bucketOf(request).update(request.key, (count = "0") => String(Number(count) + 1));
    return { unconditional: updated.isUnconditional };
  },
  async scan(request) {
    const { reverse, limit, raw, quorum, keys_only: keysOnly, page_size: pageSize } = request;
    const [prefix, start, end] = ["prefix", "start", "end"].map((name) => latin1.encode(request[name] ?? ""));
    const items = [];
    for await (const entry of bucketOf(request).scan({
      prefix,
      start,
      end,
      allowFailedViews: request.allow_failed_views,
      reverse,
      limit,
      raw,
      keysOnly,
      pageSize,
      quorum,
    })) {
      items.push({ key: keyReply(entry.key), failed: Boolean(entry.error), ...readReply(entry) });
    }
    return { items };
  },
  async update(request) {
    const insert = (set?: string) => union(set ? [set, request.add] : [request.add]);
    return writeReply(
      await bucketOf(request).update(latin1.encode(request.key), insert, { merge: union, ...zonesOf(request) }),
    );
  },
  async keys(request) {
    const keys = [];
    const options = { prefix: latin1.encode(request.prefix), pageSize: request.page_size };
    for await (const key of bucketOf(request).keys(options)) keys.push(keyReply(key));
    return { keys };
  },
  batch_get: async (request) =>
    batchReply(await bucketOf(request).batchGet(request.keys.map(latin1.encode), zonesOf(request)), readReply),
  async batch_put(request) {
    const items = request.items.map((item: Request) => ({
      key: latin1.encode(item.key),
      value: item.value,
      context: item.context,
      omitValue: item.omit_value,
    }));
    return batchReply(await bucketOf(request).batchPut(items, zonesOf(request.items[0] ?? {})), writeReply);
  },
  async batch_apply(request) {
    const items = request.items.map((item: Request) => ({
      key: latin1.encode(item.key),
      operation: item.operation,
      requestId: item.request_id && latin1.encode(item.request_id),
      omitValue: item.omit_value,
    }));
    return batchReply(await bucketOf(request).batchApply(items, zonesOf(request.items[0] ?? {})), applyReply);
  },
  async watch(request) {
    watches.set(request.watch, (await bucketOf(request).watch({ prefix: request.prefix }))[Symbol.asyncIterator]());
  },
  async feed(request) {
    const pages = bucketOf(request).changes();
    while (!(await pages.next()).value?.caughtUp);
    // The feed goes on waiting at a node while nobody asks for its changes.
    const events = new PassThrough({ objectMode: true });
    events.on("error", () => {});
    void forward(pages, events).catch((error) => events.destroy(error));
    watches.set(request.watch, events[Symbol.asyncIterator]());
  },
  async next({ watch }) {
    const event: WatchEvent | FeedEvent = (await watches.get(watch)!.next()).value;
    if (event.kind === "resync") return { resync: true };
    return { key: keyReply(event.key), is_live: event.isLive, is_early: "dots" in event && event.dots.length === 0 };
  },
};

for await (const line of createInterface(process.stdin)) {
  const request: Request = JSON.parse(line);
  void operations[request.op]!(request)
    .catch(errorReply)
    .then((reply) => console.log(JSON.stringify({ ...reply, id: request.id })));
}

async function forward(pages: AsyncIterable<grpc.ChangePage<string>>, events: PassThrough): Promise<void> {
  for await (const { changes } of pages) {
    for (const { key, kind } of changes) events.write({ kind: "changed", key, isLive: kind !== "absent" });
  }
}

function documentsOf({ client, bucket, model: isTyped }: Request) {
  return clients.get(client)!.bucket(bucket, grpc.json<Request>(isTyped ? model.parse : undefined));
}

function hold(name: string, document: grpc.OpenDocument<Request>) {
  documents.set(name, document);
  held.set(name, { kept: document.value, copy: structuredClone(document.value) });
  return documentReply(document);
}

function bucketOf({ client, session, bucket }: Request) {
  if (!session) return clients.get(client)!.bucket(bucket, latin1);
  const name = `${client} ${session}`;
  if (!sessions.has(name)) sessions.set(name, clients.get(client)!.session());
  return sessions.get(name)!.bucket(bucket, latin1);
}

function orderOf({ condition, require_first_primary: requireFirstPrimary, ...rest }: Request) {
  const conditions = { "if-absent": "absent", "if-present": "present", "if-context": "unchanged" } as const;
  return { onlyIf: conditions[condition as keyof typeof conditions], requireFirstPrimary, ...zonesOf(rest) };
}

function zonesOf({ quorum, write_zones: writeZones }: Request) {
  return { quorum, writeZones };
}

function union(sets: string[]): string {
  return [...new Set(sets.flatMap((set) => set.split(",")))].sort().join(",");
}

function documentReply({ value, siblings, warnings }: grpc.OpenDocument<Request>) {
  return { view: value, siblings: siblings.length, warned: warnings.length > 0 };
}

function keyReply(key: Key): string {
  return Buffer.from(key).toString("latin1");
}

function readReply(read: Read<string>) {
  const versions = read.kind === "siblings" ? read.siblings : read.kind === "value" ? [read] : [];
  const values = versions.map(({ value }) => value);
  return {
    values,
    zones: read.zones,
    context: read.context,
    content_type: versions[0]?.contentType,
    metadata: versions[0]?.metadata,
  };
}

function writeReply({ context, siblings, merged, zones }: Written & { merged?: object }) {
  return { context, siblings, zones, merged: merged !== undefined };
}

function applyReply({ view, isReplayed, zones }: grpc.Applied<string>) {
  return { view: view ?? "", replayed: isReplayed, zones };
}

function batchReply<T>(results: BatchResult<T>[], reply: (result: T) => object) {
  return { results: results.map((item) => (item.ok ? reply(item.result) : errorReply(item.error))) };
}

function errorReply(error: unknown) {
  if (!(error instanceof grpc.RejoinError)) throw error;
  const id = error instanceof grpc.UnknownOutcomeError ? error.requestId : undefined;
  return {
    error: ERROR_CLASSES[error.name],
    reason: error.reason,
    message: error.message,
    request_id: id && keyReply(id),
  };
}
