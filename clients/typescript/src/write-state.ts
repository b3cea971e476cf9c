// What the attempts of a write have left open, and so which token its next attempt has.
//
// Sends nothing and keeps no time. A write is *settled* while none of its attempts is in flight or has an unknown outcome.
//
// Invariant: a write that is not settled keeps its token, is not sent again without one, and fails only as unknown.

import type { Channel } from "./channel.ts";
import { type RejoinError, UnknownOutcomeError } from "./errors.ts";
import { judge, NodeStatus, statusOf, TOKEN_UNUSABLE, type Verdict } from "./retry.ts";

const NO_TOKEN = new Uint8Array();

type Target = Pick<Channel, "url" | "isOfPage">;

/** Makes a new token for an attempt at this target, if the write can have one. */
export type Issue = (target: Target) => Uint8Array | undefined;

/** One attempt of one write. */
export interface Stamp {
  readonly write: Write;
  /** What the attempt adds to the request. */
  readonly fields: { writeToken: Uint8Array; isSoleAttempt: boolean };
}

export class Write {
  readonly sizeBytes: number;
  readonly #issue: Issue | undefined;
  #token: Uint8Array = NO_TOKEN;
  #inFlight: Stamp[] = [];
  #unknown: UnknownOutcomeError | undefined;
  #lastError: RejoinError | undefined;
  #skipsToken = false;
  #isOver = false;

  constructor(sizeBytes: number, issue?: Issue) {
    this.sizeBytes = sizeBytes;
    this.#issue = issue;
  }

  /** It has succeeded, or failed for good. */
  get isOver(): boolean {
    return this.#isOver;
  }

  get isSettled(): boolean {
    return this.#inFlight.length === 0 && !this.#unknown;
  }

  get hasUnknownOutcome(): boolean {
    return this.#unknown !== undefined;
  }

  /** Whether its latest attempt has a token. */
  get hasToken(): boolean {
    return this.#token.length > 0;
  }

  /** A node could not use its token, so the next attempt has none. */
  get skipsToken(): boolean {
    return this.#skipsToken;
  }

  get canBegin(): boolean {
    return !this.#isOver && (this.isSettled || this.hasToken);
  }

  /** The token for an attempt that begins now. Empty: none. */
  nextToken(target: Target): Uint8Array {
    if (!this.isSettled) return this.#token;
    return (this.#skipsToken ? undefined : this.#issue?.(target)) ?? NO_TOKEN;
  }

  /** Needs `canBegin`. */
  begin(target: Target): Stamp {
    this.#token = this.nextToken(target);
    this.#skipsToken = false;
    // A browser may itself send a request again.
    const isSoleAttempt = this.hasToken && this.isSettled && !target.isOfPage;
    const stamp = { write: this, fields: { writeToken: this.#token, isSoleAttempt } };
    this.#inFlight.push(stamp);
    return stamp;
  }

  /** Whether the end of this attempt still matters. */
  awaits(stamp: Stamp): boolean {
    return this.#inFlight.includes(stamp);
  }

  onSuccess(): void {
    this.#forgetAttempts();
    this.#isOver = true;
  }

  /** Returns the verdict about this attempt alone. */
  onFailure(stamp: Stamp, cause: unknown, url: string): Verdict {
    const status = stamp.fields.writeToken.length > 0 ? statusOf(cause) : undefined;
    const fate = status?.info.metadata.write_token;
    const verdict = judge(status && fate ? asNotStored(status) : cause, "write", url);
    if (!this.awaits(stamp)) return verdict;
    const { error, mayRetry } = verdict;
    this.#inFlight = this.#inFlight.filter((other) => other !== stamp);
    this.#lastError = error;
    if (fate === "spent") this.#forgetAttempts();
    if (error instanceof UnknownOutcomeError) this.#unknown = error;
    this.#skipsToken = this.isSettled && this.hasToken && error.reason === TOKEN_UNUSABLE;
    this.#isOver = this.isSettled ? !mayRetry && !this.#skipsToken : !this.hasToken;
    return verdict;
  }

  /** The error of a write that has not succeeded, if its call has ended with `cause`. */
  errorAfter<Cause>(cause: Cause): Cause | UnknownOutcomeError {
    if (this.isSettled) return cause;
    const message = "the request ended while an attempt was in flight";
    return this.#unknown ?? new UnknownOutcomeError({ reason: "NO_ANSWER", message, cause });
  }

  /** That of the attempt that ended last. */
  get lastError(): RejoinError | undefined {
    return this.#lastError;
  }

  #forgetAttempts(): void {
    this.#inFlight = [];
    this.#unknown = undefined;
  }
}

/** An error that names the fate of a token says `unknown` only for the sake of callers that do not track attempts. */
function asNotStored({ message, info }: NodeStatus): NodeStatus {
  return new NodeStatus(message, { ...info, metadata: { ...info.metadata, outcome: "not-stored" } });
}
