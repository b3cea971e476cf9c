// Sends many independent requests in groups, and sends again those that failed and may be repeated.
//
// Invariant: every request gets one result, at its own index. A put without a reply has an unknown outcome, whatever
// error ended its stream.

import type { Attempt, BatchReplies, Channel } from "./channel.js";
import { RejoinError } from "./errors.js";
import type { CallPlan, Nodes } from "./nodes.js";
import { judge, type NodeStatus } from "./retry.js";

/** A group is one call with one timeout. */
const GROUP_REQUESTS_MAX = 128;
/** A proxy counts a group as one request body, and nginx cuts that off at 1 MiB by default. A larger request goes alone. */
const GROUP_BYTES_MAX = 1_000_000;

/** The outcome of one item of a batch. */
export type BatchResult<T> = { ok: true; result: T } | { ok: false; error: RejoinError };

interface Sized {
  key: Uint8Array;
  value?: Uint8Array;
  operation?: Uint8Array;
  context?: Uint8Array;
  metadata?: Record<string, string>;
}

interface Item<Request, Response> {
  request: Request;
  result?: BatchResult<Response>;
  isSettled: boolean;
}

export interface Batch<Request, Response> {
  requests: Request[];
  send(channel: Channel, requests: Request[], attempt: Attempt): BatchReplies<Response>;
}

export async function runBatch<Request extends Sized, Response>(
  nodes: Nodes,
  plan: CallPlan,
  { requests, send }: Batch<Request, Response>,
): Promise<BatchResult<Response>[]> {
  const results: BatchResult<Response>[] = [];
  for (const group of groupsOf(requests)) {
    results.push(...(await runGroup(nodes, { ...plan, key: group[0]?.key }, { requests: group, send })));
  }
  return results;
}

async function runGroup<Request, Response>(nodes: Nodes, plan: CallPlan, batch: Batch<Request, Response>) {
  const items: Item<Request, Response>[] = batch.requests.map((request) => ({ request, isSettled: false }));
  try {
    // The attempts of a late read overlap. An item keeps its first final result.
    await nodes.call(plan, async (channel, attempt) => {
      const sent = items.filter(({ isSettled }) => !isSettled);
      for (const item of sent) item.result = undefined;
      const requests = sent.map(({ request }) => request);
      const replies = await batch.send(channel, requests, attempt);
      const unanswered = new Set(sent);
      let transient: NodeStatus | undefined;
      try {
        for await (const reply of replies) {
          const item = sent[reply.index];
          if (!item) throw new Error(`a reply names item ${reply.index} of ${sent.length}`);
          unanswered.delete(item);
          if (item.isSettled) continue;
          if ("response" in reply) {
            item.result = { ok: true, result: reply.response };
            item.isSettled = true;
            continue;
          }
          const { error, mayRetry } = judge(reply.error, plan.effect, channel.url);
          item.result = { ok: false, error };
          if (mayRetry) transient = reply.error;
          else item.isSettled = true;
        }
      } catch (cause) {
        // A plain error: a status that says `not-stored` here speaks of the stream, not of the puts that it carried.
        throw new Error(`the batch broke off: ${cause instanceof Error ? cause.message : cause}`);
      }
      if (unanswered.size > 0) throw new Error("the batch ended before all items were answered");
      if (transient) throw transient;
    });
  } catch (error) {
    if (!(error instanceof RejoinError)) throw error;
    for (const item of items) item.result ??= { ok: false, error };
  }
  return items.map(({ result }) => result!);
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
function sizeOf({ key, value, operation, context, metadata = {} }: Sized): number {
  const metadataBytes = new TextEncoder().encode(JSON.stringify(metadata)).length;
  return key.length + ((value ?? operation)?.length ?? 0) + (context?.length ?? 0) + metadataBytes;
}
