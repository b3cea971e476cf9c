// The origin of the cluster that a client belongs to. Every request names it, and a node of another cluster refuses.
//
// `nodes.ts` decides which origin that is. Only `grpc.ts` sends it: in a browser, a header needs the consent of CORS.

import { type ContextValues, createContextKey, createContextValues, type Interceptor } from "@connectrpc/connect";

const ORIGIN_HEADER = "rejoin-origin";
const NAMED_ORIGIN = createContextKey<string | undefined>(undefined);

/** Shared by all channels of a client. */
export interface Origin {
  /** Empty until a node has named one. */
  pinned: string;
}

/** Makes a call name this origin instead of the pinned one. Any node accepts the empty origin. */
export function withOrigin(origin: string): ContextValues {
  return createContextValues().set(NAMED_ORIGIN, origin);
}

export function originSender(origin: Origin): Interceptor {
  return (next) => (request) => {
    const named = request.contextValues.get(NAMED_ORIGIN) ?? origin.pinned;
    if (named) request.header.set(ORIGIN_HEADER, named);
    return next(request);
  };
}
