// One address of a node: whether the client doubts it, its probes, and the replacement of a dead connection.
//
// Invariant: there is one probe in flight at most. A connection is replaced only by one that has answered, and is closed
// only when its calls have ended.

import { Code, ConnectError } from "@connectrpc/connect";
import { Alarm } from "./alarm.ts";
import type { Channel } from "./channel.ts";
import { statusOf } from "./retry.ts";
import type { WaitingTime } from "./waiting-times.ts";

/** For so long after an answer, a node needs no probe. */
const SIGN_OF_LIFE_MS = 500;
/** The pauses between the probes of a doubted node. Jitter takes up to half off. */
const PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 16_000;
/** After so many waiting times, a probe is also sent on a second connection. */
const WAITS_BEFORE_RIVAL = 4;
const RIVAL_MS = 1_000;
/** How long feeds stay at a doubted node, and how often that is checked. */
const FEED_DOUBT_MS = 500;
const FEED_CHECK_MS = 100;
/** What a proxy answers if it passes no probes on. Its node could otherwise never get a write. */
const REFUSALS = [Code.Unimplemented, Code.NotFound, Code.Unauthenticated, Code.PermissionDenied];

/** `probed`: a probe is late or has ended. `forsaken`: feeds should leave. */
export type PeerEvent = "probed" | "replaced" | "forsaken";

export interface Probe {
  isLate: boolean;
  hasEnded: boolean;
  failure?: unknown;
}

export interface Link {
  readonly channel: Channel;
  calls: number;
  /** The last answer on the connection that probes use. Feeds have others. */
  answeredAt: number;
}

export class Peer {
  readonly url: string;
  readonly #dial: () => Channel;
  readonly #probeTime: WaitingTime;
  readonly #listeners = new Set<(event: PeerEvent) => void>();
  readonly #replaced = new Set<Link>();
  readonly #feedCheck = new Alarm(true);
  #link: Link;
  #feeds = 0;
  #answeredAt = -Infinity;
  #doubtedAt: number | undefined;
  /** These two last until the node answers a request. */
  #wasDoubted = false;
  #pauses = 0;
  #probeDueAt = 0;
  #probedAt = -Infinity;
  #probe: { state: Probe; stop(): void } | undefined;
  #isClosed = false;

  constructor(url: string, dial: () => Channel, probeTime: WaitingTime) {
    this.url = url;
    this.#dial = dial;
    this.#probeTime = probeTime;
    this.#link = { channel: dial(), calls: 0, answeredAt: -Infinity };
  }

  get channel(): Channel {
    return this.#link.channel;
  }

  get isDoubted(): boolean {
    return this.#doubtedAt !== undefined;
  }

  /** Whether a write may go there without waiting for a probe. */
  get isResponsive(): boolean {
    return performance.now() < this.#answeredAt + SIGN_OF_LIFE_MS && !(this.isDoubted && this.#probe);
  }

  /** Returns the function that removes the listener. */
  listen(listener: (event: PeerEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Keeps the present connection open until `release`. */
  acquire(isFeed: boolean): Link {
    if (isFeed && this.#feeds++ === 0) this.#feedCheck.set(FEED_CHECK_MS, () => this.#checkForFeeds());
    this.#link.calls++;
    return this.#link;
  }

  release(link: Link, isFeed: boolean): void {
    if (isFeed && --this.#feeds === 0) this.#feedCheck.clear();
    if (--link.calls === 0 && this.#replaced.delete(link)) link.channel.close();
  }

  /** Records the answer to a request. `isSick`: it says that the node cannot serve. `isLate`: probe it as a late one. */
  onAnswer(isSick: boolean, { isLate = false } = {}): void {
    this.#answeredAt = performance.now();
    if (isSick) this.doubt({ isLate });
    else this.trust();
  }

  trust(): void {
    this.#doubtedAt = undefined;
    this.#wasDoubted = false;
    this.#pauses = 0;
  }

  doubt({ isLate = false } = {}): void {
    if (this.isDoubted) return;
    this.#doubtedAt = performance.now();
    this.#probeDueAt = this.#doubtedAt + (isLate && !this.#wasDoubted ? 0 : this.#nextPauseMs());
    this.#wasDoubted = true;
    this.probeIfDue();
  }

  /** Requests call this, so an idle client sends no probes. */
  probeIfDue(): void {
    if (this.isDoubted && performance.now() >= this.#probeDueAt) this.probe();
  }

  /** Sends a probe, unless one is in flight. */
  probe(): Probe {
    if (this.#isClosed) return { isLate: false, hasEnded: true };
    return this.#probe?.state ?? this.#startProbe();
  }

  close(): void {
    this.#isClosed = true;
    this.#probe?.stop();
    this.#feedCheck.clear();
    for (const { channel } of [this.#link, ...this.#replaced]) channel.close();
    this.#notify("probed");
  }

  #startProbe(): Probe {
    const state: Probe = { isLate: false, hasEnded: false };
    const [link, waitMs, start] = [this.#link, this.#probeTime.ms, performance.now()];
    this.#probedAt = start;
    const [alarm, stopped] = [new Alarm(true), new AbortController()];
    let rival: Channel | undefined;
    const stop = () => {
      state.hasEnded = true;
      this.#probe = undefined;
      alarm.clear();
      stopped.abort();
      if (rival !== this.channel) rival?.close();
    };
    const fail = (cause: unknown) => {
      if (state.hasEnded) return;
      state.failure = cause;
      stop();
      // The probes of writes and feeds come sooner, and do not lengthen the pause.
      if (this.isDoubted && performance.now() >= this.#probeDueAt) {
        this.#probeDueAt = performance.now() + this.#nextPauseMs();
      }
      this.doubt();
      this.#notify("probed");
    };
    const ask = async (channel: Channel) => {
      const sentAt = performance.now();
      await channel.probe(stopped.signal).catch((cause) => isAnswer(cause) || Promise.reject(cause));
      if (state.hasEnded) return;
      this.#answeredAt = performance.now();
      this.#doubtedAt = undefined;
      this.#probeTime.onAnswer(this.#answeredAt - sentAt, waitMs);
      this.#link = channel === rival ? { channel, calls: 0, answeredAt: this.#answeredAt } : link;
      stop();
      if (this.#link !== link) this.#retire(link);
      this.#notify("probed");
    };
    const onOverdue = () => {
      if (link.answeredAt > start) {
        // The connection lives, and the probe only waits behind requests.
        stop();
        this.#notify("probed");
        return this.probeIfDue();
      }
      rival = this.#dial();
      // A node that takes no more connections may still answer on the old one.
      ask(rival).catch(() => {});
      alarm.set(RIVAL_MS, () => fail(new Error("a probe got no answer")));
    };
    this.#probe = { state, stop };
    ask(link.channel).catch(fail);
    alarm.set(waitMs, () => {
      state.isLate = true;
      alarm.set((WAITS_BEFORE_RIVAL - 1) * waitMs, onOverdue);
      if (link.answeredAt <= start) {
        this.doubt({ isLate: true });
        link.channel.withdrawWaiting();
      }
      this.#notify("probed");
    });
    return state;
  }

  #retire(link: Link): void {
    link.channel.withdrawWaiting();
    if (link.calls > 0) this.#replaced.add(link);
    else link.channel.close();
    this.#notify("replaced");
  }

  #checkForFeeds(): void {
    const now = performance.now();
    this.#feedCheck.set(FEED_CHECK_MS, () => this.#checkForFeeds());
    if (now >= Math.max(this.#answeredAt, this.#probedAt) + SIGN_OF_LIFE_MS) this.probe();
    if (now >= (this.#doubtedAt ?? Infinity) + FEED_DOUBT_MS) this.#notify("forsaken");
  }

  #nextPauseMs(): number {
    return Math.min(PAUSE_MS * 2 ** this.#pauses++, PAUSE_MS_MAX) * (0.5 + Math.random() / 2);
  }

  #notify(event: PeerEvent): void {
    for (const listener of this.#listeners) listener(event);
  }
}

function isAnswer(cause: unknown): boolean {
  return statusOf(cause) !== undefined || REFUSALS.includes(ConnectError.from(cause).code);
}
