// A client of simulated nodes with a ring, whose writes meet scripted answers. Time is simulated too.

import type { TestContext } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Code, type Transport } from "@connectrpc/connect";
import type { Attempt, BatchReply, Channel, KeyCalls } from "../src/channel.ts";
import { Client } from "../src/client.ts";
import { text } from "../src/codec.ts";
import { DescribeBucketResponseSchema, type PropertiesSchema } from "../src/gen/rejoin/v1/buckets_pb.js";
import { RingResponseSchema } from "../src/gen/rejoin/v1/cluster_pb.js";
import * as kv from "../src/gen/rejoin/v1/kv_pb.js";
import { type ClusterOptions, sleep } from "../src/nodes.ts";
import { NodeStatus } from "../src/retry.ts";
import { useClock } from "./clock.ts";

export const RING_TIME_MS = 1_000_000;

/** `ok`, `hang`, `break`, or a node's error. */
export type Answer = "ok" | "hang" | "break" | NodeStatus;
type Step = Answer | { afterMs: number; answer: Answer };
type WriteRequest = kv.PutRequest | kv.DeleteRequest | kv.ApplyRequest;

interface Sent {
  node: string;
  request: WriteRequest;
  attempt: Attempt;
  at: number;
}

export interface Setup extends Partial<ClusterOptions> {
  properties?: MessageInitShape<typeof PropertiesSchema>;
  tokenTimeMs?: number;
  /** What the bucket's description says. Default: true. */
  usesWriteTokens?: boolean;
  refusesToDescribe?: boolean;
  /** The names of the members, by rank. A letter after the first names a zone. */
  members?: string[];
  isOfPage?: boolean;
}

export function failure(reason: string, metadata: Record<string, string> = {}, code = Code.Unavailable): NodeStatus {
  return new NodeStatus(reason, { code, reason, metadata: { outcome: "not-stored", ...metadata } });
}

export async function simulate(t: TestContext, setup: Setup = {}) {
  const { properties = {}, tokenTimeMs = RING_TIME_MS, members = ["a", "b", "c"], isOfPage, ...rest } = setup;
  const { usesWriteTokens = true, refusesToDescribe, ...options } = rest;
  const run = useClock(t);
  const state = {
    ring: create(RingResponseSchema, {
      members: members.map((node, rank) => ({
        node,
        zone: node.slice(1),
        address: `${node}.invalid`,
        process: BigInt(rank + 1),
      })),
      partitions: [{ nodes: members, zoneNodes: members }],
      node: members[0],
      ringHash: 7n,
      tokenTimeMs: BigInt(tokenTimeMs),
    }),
    /** That of the replies to writes. */
    ringHash: 7n,
    rings: 0,
    descriptions: 0,
    usesWriteTokens,
    batches: 0,
    /** By key: what its attempts meet in turn. After that they succeed. */
    steps: {} as Record<string, Step[]>,
    sent: [] as Sent[],
    probed: [] as string[],
    frozen: new Set<string>(),
  };

  async function write(node: string, request: WriteRequest, attempt: Attempt) {
    state.sent.push({ node, request, attempt, at: performance.now() });
    const step = state.steps[text.decode(request.key)]?.shift() ?? "ok";
    const { afterMs, answer } = typeof step === "object" && "afterMs" in step ? step : { afterMs: 2, answer: step };
    const isLost = answer === "hang" || afterMs > attempt.timeoutMs;
    await sleep(isLost ? attempt.timeoutMs : afterMs, attempt.signal);
    if (isLost || answer === "break" || attempt.signal?.aborted) throw new Error("no answer");
    if (answer !== "ok") throw answer;
    const fields = { ringHash: state.ringHash };
    return { ...create(kv.PutResponseSchema, fields), ...create(kv.ApplyResponseSchema, fields) } as never;
  }

  async function* batch(node: string, requests: WriteRequest[], attempt: Attempt): AsyncIterable<BatchReply<never>> {
    state.batches++;
    const answer = (request: WriteRequest, index: number) =>
      write(node, request, attempt).then(
        (response) => ({ index, response }),
        (error) => ({ index, error }),
      );
    const pending = new Map(requests.map((request, index) => [index, answer(request, index)]));
    while (pending.size > 0) {
      const reply = await Promise.race(pending.values());
      pending.delete(reply.index);
      if ("error" in reply && !(reply.error instanceof NodeStatus)) throw reply.error;
      yield reply;
    }
  }

  async function unary({ name }: { name: string }) {
    await sleep(1);
    if (name !== "Ring") {
      state.descriptions++;
      if (refusesToDescribe) throw failure("NOT_PERMITTED", {}, Code.PermissionDenied);
      const bucket = { properties, usesWriteTokens: state.usesWriteTokens };
      return { message: create(DescribeBucketResponseSchema, { bucket }) };
    }
    state.rings++;
    return { message: structuredClone(state.ring) };
  }

  function dial(url: string): Channel {
    const node = new URL(url).hostname.replace(".invalid", "");
    const send = (request: WriteRequest, attempt: Attempt) => write(node, request, attempt);
    const sendBatch = async (requests: WriteRequest[], attempt: Attempt) => batch(node, requests, attempt);
    const parts: Partial<Channel> = {
      url,
      isOfPage,
      transport: { unary } as unknown as Transport,
      kv: { put: send, delete: send, apply: send } as unknown as KeyCalls,
      batchPut: sendBatch,
      batchApply: sendBatch,
      async open() {},
      async probe(signal) {
        state.probed.push(node);
        await sleep(state.frozen.has(node) ? 1e9 : 1, signal);
        signal.throwIfAborted();
      },
      withdrawWaiting() {},
      close() {},
    };
    return parts as Channel;
  }

  const client = await run(Client.connect({ nodes: `http://${members[0]}.invalid`, ...options }, dial));
  t.after(() => client.close());
  return Object.assign(state, {
    run,
    client,
    bucket: client.bucket("b", text),
    /** The attempts of a key: each its node, the number of its token if it has one, and `!` for a sole attempt. */
    trace(key = "k"): string {
      const own = state.sent.filter(({ request }) => text.decode(request.key) === key);
      const tokens = ["", ...new Set(own.map(({ request }) => request.writeToken.join()).filter(Boolean))];
      const describe = ({ node, request }: Sent) =>
        `${node}${tokens.indexOf(request.writeToken.join()) || ""}${request.isSoleAttempt ? "!" : ""}`;
      return own.map(describe).join(" ");
    },
    /** The five numbers of the latest attempt's token. */
    lastToken(): number[] {
      const token = Buffer.from(state.sent.at(-1)?.request.writeToken ?? []);
      return Array.from({ length: token.length / 8 }, (_, index) => Number(token.readBigUInt64BE(8 * index)));
    },
  });
}
