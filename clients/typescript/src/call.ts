// How one request goes from node to node until it has an answer.
//
// Invariant: a call ends by its deadline, and only a read or a write with a token is in flight at several nodes. A
// doubted node is tried last, but never excluded.

import { Alarm } from "./alarm.ts";
import type { Attempt, Channel } from "./channel.ts";
import { RefusedError, type RejoinError, UnavailableError } from "./errors.ts";
import type { CallPlan, Deadline } from "./nodes.ts";
import type { Link, Peer, PeerEvent, Probe } from "./peer.ts";
import type { RetryBudget } from "./retry-budget.ts";
import {
  ATTEMPTS_MAX,
  backoffMs,
  judge,
  NO_SUCH_BUCKET,
  NotSent,
  OVERLOADED,
  type Verdict,
  WRONG_CLUSTER,
} from "./retry.ts";
import type { Lanes } from "./lanes.ts";
import type { WaitingTime, WaitingTimes } from "./waiting-times.ts";
import type { Stamp, Write } from "./write-state.ts";

/** The longest wait for a connection. */
const CONNECT_MS_MAX = 2_000;
const OUTCOME_UNKNOWN = "OUTCOME_UNKNOWN";
/** Added to the waiting time of a write, so that its copies do not starve each other on a slow link. */
const WRITE_MS_PER_BYTE = 2 / 1_000;
const COPIES_HEADER = "rejoin-copies";
const LANE_HEADER = "rejoin-lane";
const SPARES_MAX = 256;

/** Those of repeatable attempts that have succeeded. In Node, a new one costs more than all else that a call does here. */
const spareControllers: AbortController[] = [];

/** `stamps` names the writes of the plan that this attempt must carry, and their tokens. */
export type Send<T> = (channel: Channel, attempt: Attempt, stamps: readonly Stamp[]) => Promise<T>;

/** What the calls of a client share. */
export interface Fleet {
  readonly retries: RetryBudget;
  readonly lanes: Lanes;
  readonly waitingTimes: WaitingTimes;
  peer(url: string): Peer;
  isDoubted(url: string): boolean;
  probeIfDue(urls: readonly string[]): void;
  onForeign(url: string): void;
  onStaleRing(): void;
}

/** One attempt. */
interface Flight {
  readonly peer: Peer;
  readonly channel: Channel;
  readonly stamps: readonly Stamp[];
  /** Another attempt may be sent beside it. */
  readonly isRepeatable: boolean;
  /** It follows one whose token the node could not use. */
  readonly isFallback: boolean;
  /** Absent if nothing could cancel it. */
  readonly controller: AbortController | undefined;
  readonly sentAt: number;
  /** The earlier attempts that were in flight when it was sent. */
  readonly copies: number;
  readonly lane: number | undefined;
  /** It has ended, or the call has left it. */
  isOver: boolean;
  error?: RejoinError;
  unlisten?: () => void;
}

export class Call<T> {
  readonly #fleet: Fleet;
  readonly #plan: CallPlan;
  readonly #deadline: Deadline;
  readonly #urls: readonly string[];
  readonly #send: Send<T>;
  readonly #writes: readonly Write[] | undefined;
  readonly #time: WaitingTime;
  readonly #waitMs: number;
  readonly #flights: Flight[] = [];
  readonly #alarm = new Alarm();
  /** The addresses that this round has yet to try. */
  #untried: readonly string[];
  #isFirstRound = true;
  #pauses = 0;
  #repeats = 0;
  /** The next attempt is due at once, because a connection was replaced. */
  #mustRestart = false;
  /** The node that could not use a token, and so gets the next attempt at once. */
  #fallback: Peer | undefined;
  #lastFailed: Flight | undefined;
  #outcome: { result: T } | { error: unknown } | undefined;
  #lastError: RejoinError | undefined;
  #recheck = () => {};

  constructor(fleet: Fleet, plan: CallPlan, deadline: Deadline, urls: readonly string[], send: Send<T>) {
    this.#fleet = fleet;
    this.#plan = plan;
    this.#deadline = deadline;
    this.#urls = urls;
    this.#untried = urls;
    this.#send = send;
    this.#writes = plan.writes;
    this.#time = fleet.waitingTimes.of(plan.kind ?? "");
    // After an overload, the waiting time can exceed the timeout.
    this.#waitMs = Math.min(this.#time.ms, this.#leftMs() / 2);
  }

  async run(): Promise<T> {
    const { signal, onceAt } = this.#plan;
    const abort = () => this.#onAbort();
    signal?.addEventListener("abort", abort);
    try {
      for (let left = onceAt?.length ?? ATTEMPTS_MAX; left > 0 && !this.#deadline.hasPassed; left--) {
        signal?.throwIfAborted();
        let peer: Peer | undefined = this.#fleet.peer(this.#fallback?.url ?? this.#next());
        if (this.#needsProbe(peer)) peer = await this.#firstResponsive();
        if (this.#isBlocked()) await this.#until(() => !this.#isBlocked());
        signal?.throwIfAborted();
        if (this.#deadline.hasPassed || this.#outcome || this.#areWritesOver()) break;
        peer = this.#fallback ?? peer;
        const flight = peer && this.#launch(peer);
        if (flight) await this.#follow(flight);
        if (this.#outcome) break;
        // Both attempts at that node count as one.
        if (this.#fallback) left++;
        else if (!(await this.#prepareNext(flight, left > 1))) break;
      }
      if (!this.#outcome) await this.#awaitLateAttempts();
      if (this.#outcome && "result" in this.#outcome) return this.#outcome.result;
      if (this.#outcome) throw this.#outcome.error;
      const message = "the time was up before a node was asked";
      throw this.#lastError ?? new UnavailableError({ reason: "DEADLINE", message });
    } finally {
      signal?.removeEventListener("abort", abort);
      for (const flight of this.#flights) this.#leave(flight);
    }
  }

  #next(): string {
    const [first = ""] = this.#untried;
    if (this.#writes && this.#flights.length > 0) return this.#ranked()[0] ?? first;
    return this.#untried.find((url) => !this.#fleet.isDoubted(url)) ?? first;
  }

  /** The untried addresses. Those that have an attempt in flight on their present connection go after the doubted. */
  #ranked(): string[] {
    const busy = this.#flights.filter(({ isOver, peer, channel }) => !isOver && channel === peer.channel);
    const rank = (url: string) =>
      Number(this.#fleet.isDoubted(url)) + 2 * Number(busy.some(({ peer }) => peer.url === url));
    return [...this.#untried].sort((a, b) => rank(a) - rank(b));
  }

  /** A write must not go to a frozen node, unless it has a token and either no other way or nothing to lose. */
  #needsProbe(peer: Peer): boolean {
    const { effect, longPoll } = this.#plan;
    if (effect === "read" || longPoll || this.#fallback || peer.isResponsive) return false;
    const isExempt = (write: Write) =>
      !write.canBegin ||
      write.hasUnknownOutcome ||
      (this.#urls.length === 1 && write.nextToken(peer.channel).length > 0);
    return !this.#writes?.every(isExempt);
  }

  /** All that is left of a batch is in flight without a token. */
  #isBlocked(): boolean {
    return this.#writes?.some(({ canBegin }) => canBegin) === false && !this.#areWritesOver();
  }

  #areWritesOver(): boolean {
    return this.#writes?.every(({ isOver }) => isOver) ?? false;
  }

  /** Whether the last answer was a refusal, and no attempt can still be stored. */
  #isRefused(): boolean {
    const isSettled = this.#writes?.every(({ isOver, isSettled }) => isOver || isSettled) ?? true;
    return this.#lastError instanceof RefusedError && isSettled;
  }

  /** Probes one more node whenever a probe is late or fails. If none answers, the round is over. */
  async #firstResponsive(): Promise<Peer | undefined> {
    const asked: { peer: Peer; probe?: Probe; unlisten(): void }[] = [];
    const found = () => asked.find(({ peer }) => peer.isResponsive)?.peer;
    const until = (isDone: () => boolean) =>
      this.#until(() => Boolean(found() ?? this.#fallback) || isDone(), this.#leftMs());
    const untried = this.#ranked();
    try {
      for (const url of untried) {
        const peer = this.#fleet.peer(url);
        const probe = peer.isResponsive ? undefined : peer.probe();
        asked.push({ peer, probe, unlisten: peer.listen(() => this.#recheck()) });
        await until(() => !probe || probe.isLate || probe.hasEnded);
        if (found() || this.#fallback || this.#outcome || this.#deadline.hasPassed) break;
      }
      // A node that has been tried is a better hope than a silent one, unless it has refused.
      if (untried.length === this.#urls.length || this.#isRefused()) {
        await until(() => asked.every(({ probe }) => !probe || probe.hasEnded));
      }
    } finally {
      for (const { unlisten } of asked) unlisten();
    }
    const peer = this.#fallback ?? found();
    if (peer) return peer;
    const cause = new NotSent(asked[0]?.probe?.failure ?? "a probe got no answer");
    this.#lastError ??= judge(cause, this.#plan.effect, this.#next()).error;
    this.#untried = [];
    return undefined;
  }

  #launch(peer: Peer): Flight {
    const { effect, longPoll, signal } = this.#plan;
    const { channel } = peer;
    const stamps = this.#writes?.filter(({ canBegin }) => canBegin).map((write) => write.begin(channel)) ?? [];
    const isRepeatable = effect === "read" || stamps.some(({ write }) => write.hasToken);
    const isCancellable = isRepeatable || longPoll || signal;
    const controller = isCancellable ? (spareControllers.pop() ?? new AbortController()) : undefined;
    const flight: Flight = {
      peer,
      channel,
      stamps,
      isRepeatable,
      controller,
      isFallback: this.#fallback !== undefined,
      sentAt: performance.now(),
      copies: this.#inFlight(),
      lane: this.#nextLane(channel),
      isOver: false,
    };
    this.#untried = this.#untried.filter((url) => url !== peer.url);
    this.#mustRestart = false;
    this.#fallback = undefined;
    this.#flights.push(flight);
    void this.#fly(flight);
    return flight;
  }

  #nextLane(channel: Channel): number | undefined {
    if (this.#urls.length > 1 || channel.isOfPage) return undefined;
    return this.#fleet.lanes.choose(this.#flights.length === 0, this.#flights.at(-1)?.lane);
  }

  async #fly(flight: Flight): Promise<void> {
    const { peer, controller, lane } = flight;
    const isFeed = this.#plan.longPoll !== undefined;
    const link = peer.acquire(isFeed);
    try {
      if (this.#plan.effect === "write") await this.#connect(link.channel, controller?.signal);
      const isAlone = flight !== this.#flights[0] || lane !== undefined;
      const attempt: Attempt = { timeoutMs: this.#attemptMs(), signal: controller?.signal, isAlone };
      // The node then holds back a large reply. In a page, the header would delay the copy by a preflight request.
      const isCopy = this.#plan.effect === "read" && flight.copies > 0;
      if (isCopy && !link.channel.isOfPage) attempt.headers = { [COPIES_HEADER]: `${flight.copies}` };
      if (lane !== undefined) attempt.headers = { ...attempt.headers, [LANE_HEADER]: `${lane}` };
      const result = await this.#send(link.channel, attempt, flight.stamps);
      if (lane !== undefined) this.#fleet.lanes.onSuccess(lane, flight.copies > 0);
      if (!flight.isOver) this.#onAnswer(flight, link);
      // Another attempt may still carry a part of a batch.
      if (!this.#writes || this.#areWritesOver()) this.#outcome ??= { result };
      const isSpare = flight.isRepeatable && controller && !controller.signal.aborted;
      if (isSpare && spareControllers.length < SPARES_MAX) spareControllers.push(controller);
    } catch (cause) {
      if (!flight.isOver) this.#onFailure(flight, link, cause);
    } finally {
      flight.isOver = true;
      flight.unlisten?.();
      peer.release(link, isFeed);
      if (this.#writes) this.#leaveNeedless();
      this.#recheck();
    }
  }

  /** Only a write that fails before it has a connection is known not to be stored. */
  async #connect(channel: Channel, signal: AbortSignal | undefined): Promise<void> {
    try {
      await channel.open({ timeoutMs: Math.min(Math.ceil(this.#leftMs() / 2), CONNECT_MS_MAX), signal });
      signal?.throwIfAborted();
    } catch (cause) {
      throw new NotSent(cause);
    }
  }

  /** What may be repeated, but not beside its first attempt, leaves time for a second. A long wait is not halved. */
  #attemptMs(): number {
    const leftMs = this.#leftMs();
    if (this.#plan.effect !== "idempotent") return leftMs;
    const extraMs = this.#plan.longPoll?.extraMs ?? 0;
    return Math.ceil((leftMs + (leftMs > extraMs ? extraMs : 0)) / 2);
  }

  /** Waits until the call has ended, or may make another attempt. */
  async #follow(flight: Flight): Promise<void> {
    const { longPoll, onceAt } = this.#plan;
    // A write that is in flight elsewhere goes on only when this attempt is late, or would have been.
    const hasEnded = () => (this.#writes ? this.#inFlight() === 0 : flight.isOver);
    const isDone = () => hasEnded() || this.#mustRestart || this.#fallback !== undefined;
    if (!longPoll) {
      const sizeBytes = flight.stamps.reduce((sum, { write }) => sum + write.sizeBytes, 0);
      await this.#until(isDone, this.#waitMs * (onceAt ? 1 : 2 ** this.#repeats) + sizeBytes * WRITE_MS_PER_BYTE);
      if (this.#outcome || isDone()) return;
      if (!flight.isOver) flight.peer.doubt({ isLate: true });
    }
    if ((flight.isRepeatable || longPoll) && !flight.isOver) {
      flight.unlisten = flight.peer.listen((event) => this.#onEvent(flight, event));
    }
    if (!flight.isRepeatable) return this.#until(() => isDone() || flight.isOver);
    this.#repeats++;
    // No node holds back the replies to a page, and more than two large ones would congest a slow link.
    const isCrowded = flight.peer.channel.isOfPage && this.#inFlight() > 1;
    if (isCrowded || !this.#fleet.retries.tryRepeat()) await this.#until(isDone, this.#leftMs() / 2);
  }

  /** Reacts to the node of a late attempt or of a feed. */
  #onEvent(flight: Flight, event: PeerEvent): void {
    const { longPoll, onceAt } = this.#plan;
    if (event === "replaced" && !onceAt) {
      const { url } = flight.peer;
      this.#untried = [url, ...this.#untried.filter((other) => other !== url)];
      this.#mustRestart = true;
    } else if (event === "forsaken" && longPoll) {
      this.#fleet.probeIfDue(this.#urls);
      if (this.#urls.every((url) => this.#fleet.isDoubted(url))) return;
    } else {
      return;
    }
    if (longPoll) this.#leave(flight);
    this.#recheck();
  }

  /** Begins another round and pauses, as far as the last attempt calls for it. Returns whether to go on. */
  async #prepareNext(flight: Flight | undefined, hasAttempts: boolean): Promise<boolean> {
    if (!hasAttempts) return false;
    if (this.#untried.length === 0) {
      if (this.#isRefused()) return false;
      this.#untried = this.#urls;
      this.#isFirstRound = false;
    }
    if (flight && (this.#writes ? this.#inFlight() > 0 : !flight.error)) return true;
    // The attempts of a write may end in any order.
    const reason = (flight && this.#writes ? this.#lastFailed : flight)?.error?.reason;
    if (this.#plan.onceAt || (this.#isFirstRound && reason !== OVERLOADED && reason !== NO_SUCH_BUCKET)) return true;
    const isUnpaid = reason === OVERLOADED && !this.#fleet.retries.trySpend();
    const pauseMs = backoffMs(isUnpaid ? ATTEMPTS_MAX : ++this.#pauses);
    if (isUnpaid && pauseMs >= this.#leftMs()) return false;
    await this.#until(() => false, Math.min(pauseMs, this.#leftMs()));
    return !this.#outcome;
  }

  /** After a refusal, a late node may still know the bucket, but is not worth all the time. */
  #awaitLateAttempts(): Promise<void> {
    const limitMs = this.#isRefused() ? this.#leftMs() / 2 : undefined;
    return this.#until(() => this.#inFlight() === 0 || this.#areWritesOver(), limitMs);
  }

  #onAnswer({ peer, sentAt, copies, isRepeatable }: Flight, link: Link, reason = "", isSick = false): void {
    peer.onAnswer(isSick, { isLate: isRepeatable && reason === OUTCOME_UNKNOWN });
    if (reason === OVERLOADED) this.#fleet.retries.onOverloaded();
    if (this.#plan.longPoll) return;
    link.answeredAt = performance.now();
    // A copy that wins shows that a node was silent, not how long answers take.
    if (reason === OVERLOADED || copies > 0) return;
    this.#time.onAnswer(link.answeredAt - sentAt, this.#waitMs);
    // A client that only reads sends its first probe when it is in trouble. No request is quicker than a probe.
    this.#fleet.waitingTimes.probes.guessAtMost(this.#time.ms);
  }

  #onFailure(flight: Flight, link: Link, cause: unknown): void {
    const { signal } = this.#plan;
    const { error, mayRetry, isNodeDown, isNodeSick } = this.#judge(flight, cause);
    flight.error = error;
    this.#lastFailed = flight;
    if (signal?.aborted) {
      this.#outcome ??= { error: error.outcome === "unknown" ? error : signal.reason };
      return;
    }
    if (!isNodeDown) this.#onAnswer(flight, link, error.reason, isNodeSick);
    else if (error.reason === WRONG_CLUSTER) this.#fleet.onForeign(link.channel.url);
    // The end of a connection that has been replaced says nothing about the node.
    else if (link.channel === flight.peer.channel) flight.peer.doubt();
    if (!mayRetry) this.#outcome ??= { error };
    // The answer of one node says more than the silence of the next.
    if (!isNodeDown || !this.#lastError) this.#lastError = error;
    if (!this.#writes?.some(({ skipsToken }) => skipsToken)) return;
    this.#fleet.onStaleRing();
    // Other items of a batch may call for a pause or another node.
    if (!isNodeDown && !flight.isFallback && error.reason !== OVERLOADED) this.#fallback = flight.peer;
  }

  /** The cause is also the end of each write that the attempt has left unanswered. */
  #judge({ stamps, peer }: Flight, cause: unknown): Verdict {
    let verdict: Verdict | undefined;
    for (const stamp of stamps) verdict = stamp.write.onFailure(stamp, cause, peer.url);
    if (!verdict) return judge(cause, this.#plan.effect, peer.url);
    return { ...verdict, mayRetry: !this.#areWritesOver() };
  }

  /** An attempt in flight reports its own end, because a write's outcome may then be unknown. */
  #onAbort(): void {
    const reason = this.#plan.signal?.reason;
    const flying = this.#flights.filter(({ isOver }) => !isOver);
    for (const { controller } of flying) controller?.abort(reason);
    if (flying.length === 0) this.#outcome ??= { error: reason };
    this.#recheck();
  }

  /** Cancels the attempts whose tokens are spent, or whose writes have been answered by others. */
  #leaveNeedless(): void {
    for (const flight of this.#flights) {
      if (!flight.isOver && !flight.stamps.some((stamp) => stamp.write.awaits(stamp))) this.#leave(flight);
    }
  }

  #leave(flight: Flight): void {
    if (flight.isOver) return;
    flight.isOver = true;
    flight.unlisten?.();
    flight.controller?.abort();
  }

  #inFlight(): number {
    return this.#flights.reduce((count, { isOver }) => count + Number(!isOver), 0);
  }

  #leftMs(): number {
    return Math.max(1, Math.ceil(this.#deadline.left().timeoutMs));
  }

  /** Resolves when the call has an outcome, the condition holds, or the time is up. */
  #until(isDone: () => boolean, limitMs?: number): Promise<void> {
    return new Promise((resolve) => {
      if (this.#outcome || isDone()) return resolve();
      const wake = () => {
        this.#alarm.clear();
        resolve();
      };
      this.#recheck = () => (this.#outcome || isDone()) && wake();
      if (limitMs !== undefined) this.#alarm.set(limitMs, wake);
    });
  }
}
