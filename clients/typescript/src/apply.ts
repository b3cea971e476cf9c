// Sends an operation to a key of a bucket that has a type.
//
// Invariant: after the unknown outcome of an attempt without a token, an operation is sent again only in an `exact`
// bucket. Elsewhere the next coordinator may not have its receipt, and would apply it a second time.

import { doubt, isRepeat } from "./automatic-ids.ts";
import { sizeOf } from "./batch.ts";
import { type Descriptions, routeOf } from "./descriptions.ts";
import { RefusedError, UnavailableError, UnknownOutcomeError } from "./errors.ts";
import type { ApplyRequest, ApplyResponse } from "./gen/rejoin/v1/kv_pb.js";
import { type Deadline, type Nodes, sleep } from "./nodes.ts";
import { ATTEMPTS_MAX, backoffMs } from "./retry.ts";
import { issueFor, sendWrite } from "./send-write.ts";
import { textOrBytes } from "./values.ts";
import { Write } from "./write-state.ts";

export async function sendOperation(
  request: ApplyRequest,
  { nodes, descriptions, deadline }: { nodes: Nodes; descriptions: Descriptions; deadline: Deadline },
): Promise<ApplyResponse> {
  request.isRepeat = isRepeat(request.requestId);
  const description = await descriptions.get(request.bucket, deadline);
  // Where a retry without a token is safe, a node that hangs must leave time for it.
  const share = description.isExact ? 0.5 : 1;
  const route = routeOf(request.bucket, request.key, description);
  const kind = `apply ${request.bucket}`;
  let unknown: UnknownOutcomeError | undefined;
  for (let attempts = 1; attempts <= ATTEMPTS_MAX; attempts++) {
    // A token cannot stand in for an earlier attempt that had none.
    const write = new Write(sizeOf(request), unknown ? undefined : issueFor(nodes, request, description));
    try {
      return await sendWrite(nodes, { ...deadline.left(), ...route, kind }, write, ({ kv }, fields, attempt) => {
        const timeoutMs = Math.ceil(attempt.timeoutMs * (fields.writeToken.length > 0 ? 1 : share));
        return kv.apply({ ...request, ...fields }, { ...attempt, timeoutMs });
      });
    } catch (error) {
      // An abort leaves the outcome open too.
      if (!(error instanceof RefusedError || error instanceof UnavailableError)) doubt(request.requestId);
      // That this attempt stored nothing says nothing of an earlier one.
      if (!(error instanceof UnknownOutcomeError)) throw unknown ?? error;
      unknown = error;
      unknown.requestId = textOrBytes(request.requestId);
    }
    if (write.hasToken) break;
    // A remembered description may be that of an earlier bucket of this name.
    const current = await descriptions.fetch(request.bucket, deadline).catch(() => undefined);
    if (!current?.isExact) break;
    await sleep(Math.min(backoffMs(attempts), deadline.left().timeoutMs), deadline.signal);
  }
  throw unknown;
}
