// Sends many independent requests in groups, and sends again those that failed and may be repeated.
//
// Invariant: every request gets one result, at its own index. An attempt of a write without a reply has an unknown
// outcome, whatever error ended its stream.

import type { Attempt, BatchReplies, BatchReply, Channel } from "./channel.ts";
import { RejoinError } from "./errors.ts";
import type { CallPlan, Nodes } from "./nodes.ts";
import { judge, type NodeStatus, OVERLOADED } from "./retry.ts";
import { type Issue, type Stamp, Write } from "./write-state.ts";

/** A group is one call with one timeout. */
const GROUP_REQUESTS_MAX = 128;
/** A proxy counts a group as one request body, and nginx cuts that off at 1 MiB by default. A larger request goes alone. */
const GROUP_BYTES_MAX = 1_000_000;
/** A page sends each item with a token as a request of its own, and may have only six connections. A larger group has no tokens. */
const PAGE_TOKENS_MAX = 8;

/** The outcome of one item of a batch. */
export type BatchResult<T> = { ok: true; result: T } | { ok: false; error: RejoinError };

interface Sized {
  key: Uint8Array;
  value?: Uint8Array;
  operation?: Uint8Array;
  context?: Uint8Array;
  metadata?: Record<string, string>;
}

export interface Batch<Request, Response> {
  requests: Request[];
  send(channel: Channel, requests: Request[], attempt: Attempt): BatchReplies<Response>;
  /** For writes: how each gets its tokens. */
  issueFor?(request: Request): Issue | undefined;
  /** For writes: sees each success as soon as it arrives. */
  onResponse?(response: Response): void;
}

export async function runBatch<Request extends Sized, Response>(
  nodes: Nodes,
  plan: CallPlan,
  batch: Batch<Request, Response>,
): Promise<BatchResult<Response>[]> {
  const run = plan.effect === "write" ? runWrites : runReads;
  const results: BatchResult<Response>[] = [];
  for (const group of groupsOf(batch.requests)) {
    results.push(...(await run(nodes, { ...plan, key: group[0]?.key }, { ...batch, requests: group })));
  }
  return results;
}

async function runReads<Request, Response>(nodes: Nodes, plan: CallPlan, batch: Batch<Request, Response>) {
  type Item = { request: Request; result?: BatchResult<Response>; isOver: boolean };
  const items: Item[] = batch.requests.map((request) => ({ request, isOver: false }));
  try {
    // The attempts of a late read overlap. An item keeps its first final result.
    await nodes.call(plan, async (channel, attempt) => {
      const sent = items.filter(({ isOver }) => !isOver);
      for (const item of sent) item.result = undefined;
      const requests = sent.map(({ request }) => request);
      await readReplies(await batch.send(channel, requests, attempt), sent, (item, reply) => {
        if (item.isOver) return false;
        if ("response" in reply) {
          item.result = { ok: true, result: reply.response };
          item.isOver = true;
        } else {
          const { error, mayRetry } = judge(reply.error, plan.effect, channel.url);
          item.result = { ok: false, error };
          item.isOver = !mayRetry;
        }
        return !item.isOver;
      });
    });
  } catch (error) {
    if (!(error instanceof RejoinError)) throw error;
    for (const item of items) item.result ??= { ok: false, error };
  }
  return items.map(({ result }) => result!);
}

async function runWrites<Request extends Sized, Response>(
  nodes: Nodes,
  plan: CallPlan,
  batch: Batch<Request, Response>,
): Promise<BatchResult<Response>[]> {
  const isLarge = batch.requests.length > PAGE_TOKENS_MAX;
  const writeOf = (request: Request) => {
    const issue = batch.issueFor?.(request);
    return new Write(sizeOf(request), (target) => (isLarge && target.isOfPage ? undefined : issue?.(target)));
  };
  const requests = new Map(batch.requests.map((request) => [writeOf(request), request]));
  const writes = [...requests.keys()];
  const responses = new Map<Write, Response>();
  const stamped = ({ write, fields }: Stamp) => ({ ...requests.get(write)!, ...fields });
  let failure: unknown;
  try {
    await nodes.call({ ...plan, writes }, async (channel, attempt, stamps) => {
      await readReplies(await batch.send(channel, stamps.map(stamped), attempt), stamps, (stamp, reply) => {
        const { write } = stamp;
        if (!write.awaits(stamp)) return false;
        if ("response" in reply) {
          write.onSuccess();
          responses.set(write, reply.response);
          batch.onResponse?.(reply.response);
        } else {
          write.onFailure(stamp, reply.error, channel.url);
        }
        return !write.isOver;
      });
    });
  } catch (error) {
    // The reason of an abort would hide the unknown outcomes.
    if (!(error instanceof RejoinError) && writes.every(({ isSettled }) => isSettled)) throw error;
    failure = error;
  }
  return writes.map((write) => {
    if (responses.has(write)) return { ok: true, result: responses.get(write)! };
    // Only a write that was never sent has no error of its own, and then none of the group was.
    return { ok: false, error: write.errorAfter(write.lastError ?? (failure as RejoinError)) };
  });
}

/** Passes each reply to `take`, which says whether the item must be sent again. Fails if one must. */
async function readReplies<Item, Response>(
  replies: AsyncIterable<BatchReply<Response>>,
  sent: readonly Item[],
  take: (item: Item, reply: BatchReply<Response>) => boolean,
): Promise<void> {
  const unanswered = new Set(sent);
  let transient: NodeStatus | undefined;
  try {
    for await (const reply of replies) {
      const item = sent[reply.index];
      if (!item) throw new Error(`a reply names item ${reply.index} of ${sent.length}`);
      unanswered.delete(item);
      // An overload calls for a pause, whatever the other items have met.
      if (take(item, reply) && "error" in reply && transient?.info.reason !== OVERLOADED) transient = reply.error;
    }
  } catch (cause) {
    // A plain error: a status that says `not-stored` here speaks of the stream, not of the puts that it carried.
    throw new Error(`the batch broke off: ${cause instanceof Error ? cause.message : cause}`);
  }
  if (unanswered.size > 0) throw new Error("the batch ended before all items were answered");
  if (transient) throw transient;
}

export function* groupsOf<Request extends Sized>(requests: Request[]): Iterable<Request[]> {
  let group: Request[] = [];
  let groupBytes = 0;
  for (const request of requests) {
    const sizeBytes = sizeOf(request);
    if (group.length === GROUP_REQUESTS_MAX || (group.length > 0 && groupBytes + sizeBytes > GROUP_BYTES_MAX)) {
      yield group;
      [group, groupBytes] = [[], 0];
    }
    group.push(request);
    groupBytes += sizeBytes;
  }
  if (group.length > 0) yield group;
}

/** The fields that can be large. The others fit into what the limit leaves of 1 MiB. */
export function sizeOf({ key, value, operation, context, metadata = {} }: Sized): number {
  const isBare = Object.keys(metadata).length === 0;
  const metadataBytes = isBare ? 0 : new TextEncoder().encode(JSON.stringify(metadata)).length;
  return key.length + ((value ?? operation)?.length ?? 0) + (context?.length ?? 0) + metadataBytes;
}
