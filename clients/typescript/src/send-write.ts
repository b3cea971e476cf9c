// Sends one put, delete or operation, with a write token if it can have one.
//
// Invariant: whatever ends a write that is not settled, its caller gets `UnknownOutcomeError`.

import type { Attempt, Channel } from "./channel.ts";
import { type Description, routeOf } from "./descriptions.ts";
import { Quorum } from "./gen/rejoin/v1/kv_pb.js";
import type { CallPlan, Nodes } from "./nodes.ts";
import type { Issue, Stamp, Write } from "./write-state.ts";

/** The fields of a write that decide about its token. */
export interface WriteRequest {
  bucket: string;
  key: Uint8Array;
  w?: number;
  quorum: Quorum;
  requireFirstPrimary: boolean;
}

/** The replicas of a bucket whose description names none. If that is wrong, a node declines the token. */
const REPLICAS_DEFAULT = 3;

/** How a write gets its tokens. With W = 1 it has none, because a token needs a second node. */
export function issueFor(nodes: Nodes, request: WriteRequest, description: Description): Issue | undefined {
  if (!description.usesWriteTokens || !nodes.allowsTokens || (request.w ?? description.w) === 1) return undefined;
  nodes.onTokenWanted();
  const isLocal = (request.quorum || description.quorum) === Quorum.LOCAL && !request.requireFirstPrimary;
  const replicas = description.replicas ?? REPLICAS_DEFAULT;
  const placement = { ...routeOf(request.bucket, request.key, description), replicas, isLocal };
  return ({ url }) => nodes.issueToken(placement, url);
}

export async function sendWrite<Response extends { ringHash: bigint }>(
  nodes: Nodes,
  plan: Omit<CallPlan, "effect">,
  write: Write,
  send: (channel: Channel, fields: Stamp["fields"], attempt: Attempt) => Promise<Response>,
): Promise<Response> {
  let stored: Response | undefined;
  try {
    return await nodes.call({ ...plan, effect: "write", writes: [write] }, async (channel, attempt, [stamp]) => {
      stored = await send(channel, (stamp as Stamp).fields, attempt);
      write.onSuccess();
      nodes.onRingHash(stored.ringHash);
      return stored;
    });
  } catch (error) {
    // An attempt may succeed just as another one ends the call.
    if (stored) return stored;
    throw write.errorAfter(error);
  }
}
