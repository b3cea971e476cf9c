// How one request goes from node to node until it has an answer.
//
// Invariant: a call ends by its deadline, and only a read is in flight at several nodes. A doubted node is tried last,
// but never excluded.

import { Alarm } from "./alarm.js";
import type { Attempt, Channel } from "./channel.js";
import { RefusedError, type RejoinError, UnavailableError } from "./errors.js";
import type { CallPlan, Deadline } from "./nodes.js";
import type { Link, Peer, PeerEvent, Probe } from "./peer.js";
import type { RetryBudget } from "./retry-budget.js";
import { ATTEMPTS_MAX, backoffMs, judge, NO_SUCH_BUCKET, NotSent, OVERLOADED, WRONG_CLUSTER } from "./retry.js";
import type { WaitingTime, WaitingTimes } from "./waiting-times.js";

/** The longest wait for a connection. */
const CONNECT_MS_MAX = 2_000;
/** The answers of a node that cannot serve for now. */
const SICK_REASONS = ["NOT_STORED", "TOO_FEW_REPLICAS", "TOO_FEW_PRIMARIES", "STOPPING", "OUTCOME_UNKNOWN"];
const COPIES_HEADER = "rejoin-copies";
const SPARES_MAX = 256;

/** Those of reads that have succeeded. In Node, a new one costs more than all else that a call does here. */
const spareControllers: AbortController[] = [];

export type Send<T> = (channel: Channel, attempt: Attempt) => Promise<T>;

/** What the calls of a client share. */
export interface Fleet {
  readonly retries: RetryBudget;
  readonly waitingTimes: WaitingTimes;
  peer(url: string): Peer;
  isDoubted(url: string): boolean;
  probeIfDue(urls: readonly string[]): void;
  onForeign(url: string): void;
}

/** One attempt. */
interface Flight {
  readonly peer: Peer;
  /** Absent if nothing could cancel it. */
  readonly controller: AbortController | undefined;
  readonly sentAt: number;
  /** The earlier attempts that were in flight when it was sent. */
  readonly copies: number;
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
    this.#time = fleet.waitingTimes.of(plan.kind ?? "");
    // After an overload, the waiting time can exceed the timeout.
    this.#waitMs = Math.min(this.#time.ms, this.#leftMs() / 2);
  }

  async run(): Promise<T> {
    const { signal, effect, longPoll, onceAt } = this.#plan;
    const abort = () => this.#onAbort();
    signal?.addEventListener("abort", abort);
    try {
      for (let left = onceAt?.length ?? ATTEMPTS_MAX; left > 0 && !this.#deadline.hasPassed; left--) {
        signal?.throwIfAborted();
        let peer: Peer | undefined = this.#fleet.peer(this.#next());
        // What cannot be sent to two nodes at a time must not go to a frozen one.
        if (effect !== "read" && !longPoll && !peer.isResponsive) peer = await this.#firstResponsive();
        signal?.throwIfAborted();
        if (this.#deadline.hasPassed) break;
        const flight = peer && this.#launch(peer);
        if (flight) await this.#follow(flight);
        if (this.#outcome || !(await this.#prepareNext(flight, left > 1))) break;
      }
      if (!this.#outcome) await this.#awaitLateReads();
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
    return this.#untried.find((url) => !this.#fleet.isDoubted(url)) ?? first;
  }

  /** Probes one more node whenever a probe is late or fails. If none answers, the round is over. */
  async #firstResponsive(): Promise<Peer | undefined> {
    const asked: { peer: Peer; probe?: Probe; unlisten(): void }[] = [];
    const found = () => asked.find(({ peer }) => peer.isResponsive)?.peer;
    const until = (isDone: () => boolean) => this.#until(() => Boolean(found()) || isDone(), this.#leftMs());
    const rank = (url: string) => Number(this.#fleet.isDoubted(url));
    const untried = [...this.#untried].sort((a, b) => rank(a) - rank(b));
    try {
      for (const url of untried) {
        const peer = this.#fleet.peer(url);
        const probe = peer.isResponsive ? undefined : peer.probe();
        asked.push({ peer, probe, unlisten: peer.listen(() => this.#recheck()) });
        await until(() => !probe || probe.isLate || probe.hasEnded);
        if (found() || this.#outcome || this.#deadline.hasPassed) break;
      }
      // A node that has been tried is a better hope than a silent one, unless it has refused.
      if (untried.length === this.#urls.length || this.#lastError instanceof RefusedError) {
        await until(() => asked.every(({ probe }) => !probe || probe.hasEnded));
      }
    } finally {
      for (const { unlisten } of asked) unlisten();
    }
    const peer = found();
    if (peer) return peer;
    const cause = new NotSent(asked[0]?.probe?.failure ?? "a probe got no answer");
    this.#lastError ??= judge(cause, this.#plan.effect, this.#next()).error;
    this.#untried = [];
    return undefined;
  }

  #launch(peer: Peer): Flight {
    const { effect, longPoll, signal } = this.#plan;
    const isCancellable = effect === "read" || longPoll || signal;
    const controller = isCancellable ? (spareControllers.pop() ?? new AbortController()) : undefined;
    const flight: Flight = { peer, controller, sentAt: performance.now(), copies: this.#inFlight(), isOver: false };
    this.#untried = this.#untried.filter((url) => url !== peer.url);
    this.#mustRestart = false;
    this.#flights.push(flight);
    void this.#fly(flight);
    return flight;
  }

  async #fly(flight: Flight): Promise<void> {
    const { peer, controller } = flight;
    const isFeed = this.#plan.longPoll !== undefined;
    const link = peer.acquire(isFeed);
    try {
      if (this.#plan.effect === "write") await this.#connect(link.channel, controller?.signal);
      const isAlone = flight !== this.#flights[0];
      const attempt: Attempt = { timeoutMs: this.#attemptMs(), signal: controller?.signal, isAlone };
      // The node then holds back a large reply.
      if (flight.copies > 0 && !link.channel.isOfPage) attempt.headers = { [COPIES_HEADER]: `${flight.copies}` };
      const result = await this.#send(link.channel, attempt);
      if (!flight.isOver) this.#onAnswer(flight, link);
      this.#outcome ??= { result };
      const isSpare = this.#plan.effect === "read" && controller && !controller.signal.aborted;
      if (isSpare && spareControllers.length < SPARES_MAX) spareControllers.push(controller);
    } catch (cause) {
      if (!flight.isOver) this.#onFailure(flight, link, cause);
    } finally {
      flight.isOver = true;
      flight.unlisten?.();
      peer.release(link, isFeed);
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
    const { effect, longPoll, onceAt } = this.#plan;
    const isDone = () => flight.isOver || this.#mustRestart;
    if (!longPoll) {
      await this.#until(isDone, this.#waitMs * (onceAt ? 1 : 2 ** this.#repeats));
      if (this.#outcome || isDone()) return;
      flight.peer.doubt({ isLate: true });
    }
    if (effect === "read" || longPoll) flight.unlisten = flight.peer.listen((event) => this.#onEvent(flight, event));
    if (effect !== "read") return this.#until(isDone);
    this.#repeats++;
    // No node holds back the replies to a page, and more than two large ones would congest a slow link.
    const isCrowded = flight.peer.channel.isOfPage && this.#inFlight() > 1;
    if (isCrowded || !this.#fleet.retries.tryRepeat()) await this.#until(isDone, this.#leftMs() / 2);
  }

  /** Reacts to the node of a late read or of a feed. */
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
      if (this.#lastError instanceof RefusedError) return false;
      this.#untried = this.#urls;
      this.#isFirstRound = false;
    }
    const reason = flight?.error?.reason;
    if (flight && !flight.error) return true;
    if (this.#plan.onceAt || (this.#isFirstRound && reason !== OVERLOADED && reason !== NO_SUCH_BUCKET)) return true;
    const isUnpaid = reason === OVERLOADED && !this.#fleet.retries.trySpend();
    const pauseMs = backoffMs(isUnpaid ? ATTEMPTS_MAX : ++this.#pauses);
    if (isUnpaid && pauseMs >= this.#leftMs()) return false;
    await this.#until(() => false, Math.min(pauseMs, this.#leftMs()));
    return !this.#outcome;
  }

  /** After a refusal, a late node may still know the bucket, but is not worth all the time. */
  #awaitLateReads(): Promise<void> {
    const limitMs = this.#lastError instanceof RefusedError ? this.#leftMs() / 2 : undefined;
    return this.#until(() => this.#flights.every(({ isOver }) => isOver), limitMs);
  }

  #onAnswer({ peer, sentAt, copies }: Flight, link: Link, reason = ""): void {
    peer.onAnswer(SICK_REASONS.includes(reason));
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
    const { effect, signal } = this.#plan;
    const { error, mayRetry, isNodeDown } = judge(cause, effect, link.channel.url);
    flight.error = error;
    if (signal?.aborted) {
      this.#outcome ??= { error: error.outcome === "unknown" ? error : signal.reason };
      return;
    }
    if (!isNodeDown) this.#onAnswer(flight, link, error.reason);
    else if (error.reason === WRONG_CLUSTER) this.#fleet.onForeign(link.channel.url);
    // The end of a connection that has been replaced says nothing about the node.
    else if (link.channel === flight.peer.channel) flight.peer.doubt();
    if (!mayRetry) this.#outcome ??= { error };
    // The answer of one node says more than the silence of the next.
    if (!isNodeDown || !this.#lastError) this.#lastError = error;
  }

  /** An attempt in flight reports its own end, because a write's outcome may then be unknown. */
  #onAbort(): void {
    const reason = this.#plan.signal?.reason;
    const flying = this.#flights.filter(({ isOver }) => !isOver);
    for (const { controller } of flying) controller?.abort(reason);
    if (flying.length === 0) this.#outcome ??= { error: reason };
    this.#recheck();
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
