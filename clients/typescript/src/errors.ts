// The errors of requests. Each class is one answer to "what do I do next?".
//
// Invariant: every error says either that nothing was stored or that the outcome is unknown.

/** Whether the write of a failed request may be in the cluster. A failed read is `not-stored`. */
export type Outcome = "not-stored" | "unknown";

/** What is known about a failure. */
export interface ErrorDetails {
  message: string;
  reason: string;
  metadata?: Record<string, string>;
  node?: string;
  cause?: unknown;
}

/** The base of the three errors of this client. */
export abstract class RejoinError extends Error {
  abstract readonly outcome: Outcome;
  /** For programs: the node's reason, such as `CONDITION_FAILED`, or the client's, such as `UNREACHABLE`. */
  readonly reason: string;
  /** What the node added, such as the missing `role`. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The address of the last node that was tried. */
  readonly node: string | undefined;

  constructor({ message, reason, metadata = {}, node, cause }: ErrorDetails) {
    super(`${message} (${reason})`, { cause });
    this.reason = reason;
    this.metadata = metadata;
    this.node = node;
  }
}

/** The request is at fault. Nothing was stored, and the same request will fail again. */
export class RefusedError extends RejoinError {
  override readonly name = "RefusedError";
  readonly outcome = "not-stored";
}

/** No node could serve the request in time. Nothing was stored, and a retry is safe. */
export class UnavailableError extends RejoinError {
  override readonly name = "UnavailableError";
  readonly outcome = "not-stored";
}

/** The write may be stored, now or later. Sending it again without the same request id would be a second write. */
export class UnknownOutcomeError extends RejoinError {
  override readonly name = "UnknownOutcomeError";
  readonly outcome = "unknown";
  /**
   * That of an operation. Passing it to another attempt counts once in an `exact` bucket, and elsewhere only if the
   * coordinator still has the receipt of the first.
   */
  declare requestId?: string | Uint8Array;
  readonly #details: ErrorDetails;

  constructor(details: ErrorDetails) {
    const advice = "repeat it only with the same request id, or if a second write does no harm";
    const message = `${details.message}; the write may be stored, even after a get has missed it: ${advice}`;
    super({ ...details, message });
    this.#details = details;
  }

  /** @internal A copy for one operation. Several of a batch may share the error of their stream. */
  withRequestId(requestId: string | Uint8Array): UnknownOutcomeError {
    return Object.assign(new UnknownOutcomeError(this.#details), { requestId });
  }
}
