// The changes of a bucket at all nodes, as one stream.
//
// A node reports only its own replicas, so this follows every member, and resumes a broken stream from its position.
//
// Invariant: each change of a replica on a member is reported at least once, or a `resync` stands in its place.

import { createClient } from "@connectrpc/connect";
import type { WatchLease } from "./channel.ts";
import { Coverage } from "./coverage.ts";
import { RefusedError, RejoinError } from "./errors.ts";
import { type Changed, Kv, type WatchResponse } from "./gen/rejoin/v1/kv_pb.js";
import { type Nodes, sleep } from "./nodes.ts";
import { backoffMs, judge, NO_SUCH_BUCKET, WRONG_CLUSTER } from "./retry.ts";
import { textOrBytes, type Key } from "./values.ts";

/** How long a node may take to send the first event of a stream. */
const START_MS_MAX = 5_000;
/** How often the list of members is compared with the nodes that are followed. */
const MEMBERS_CHECK_MS = 1_000;
/** Events that wait for the reader. Beyond it the streams are not read, and a node that runs out of room resyncs. */
const EVENTS_MAX = 256;
/** Dots that are remembered, to drop the reports of a change by its other replicas. */
const DOTS_MAX = 65_536;

export type WatchEvent =
  /** A replica of the key changed. A get shows the change after the last event for the key. */
  | { kind: "changed"; key: Key; dots: string[]; isLive: boolean; /** No event marks it. */ expiresAt?: Date }
  /** Changes were missed, or the resolver changed: read again what you hold. Later changes are reported. */
  | { kind: "resync" };

/** Iterate it once. Leaving the loop closes it; so do `close`, its signal and closing the client. */
export class Watch implements AsyncIterable<WatchEvent> {
  readonly #nodes: Nodes;
  readonly #bucket: string;
  readonly #prefix: Uint8Array;
  readonly #coverage: Coverage;
  readonly #closed = new AbortController();
  readonly #followers = new Map<string, Follower>();
  readonly #events = new EventQueue();
  readonly #dots = new Set<string>();
  #hasStarted = false;
  #failure: RejoinError | undefined;

  private constructor(nodes: Nodes, { bucket, prefix }: Watched, signal?: AbortSignal) {
    this.#prefix = prefix;
    this.#nodes = nodes;
    this.#bucket = bucket;
    this.#coverage = new Coverage(nodes, bucket);
    signal?.throwIfAborted();
    nodes.onClose(() => this.close(), this.#closed.signal);
    signal?.addEventListener("abort", () => this.close(), { signal: this.#closed.signal });
  }

  /** @internal Resolves when each member is followed, is doubted or has failed once; rejects if none is followed. */
  static async start(nodes: Nodes, watched: Watched, signal?: AbortSignal): Promise<Watch> {
    const watch = new Watch(nodes, watched, signal);
    const attempts = watch.#followNewMembers();
    const anyFollowed = new Promise<undefined>((resolve) => {
      for (const attempt of attempts) void attempt.then((error) => error ?? resolve(undefined));
    });
    const failures = await Promise.all(
      nodes.members.map((url, index) =>
        Promise.race(nodes.isDoubted(url) ? [attempts[index], anyFollowed] : [attempts[index]]),
      ),
    );
    watch.#hasStarted = true;
    if (watch.#failure || failures.every(Boolean)) {
      watch.close();
      signal?.throwIfAborted();
      throw watch.#failure ?? failures.find((error) => error instanceof RefusedError) ?? failures[0];
    }
    void watch.#trackMembers();
    return watch;
  }

  /**
   * Throws `RefusedError` if the bucket is removed, the caller may no longer read it, or the members' addresses lead to
   * too few of them (`WRONG_NODE`). Waits out all else.
   */
  async *[Symbol.asyncIterator](): AsyncIterator<WatchEvent> {
    try {
      for (let event; (event = await this.#events.take());) yield event;
      if (this.#failure) throw this.#failure;
    } finally {
      this.close();
    }
  }

  close(): void {
    this.#closed.abort();
    this.#events.close();
    for (const { stopped } of this.#followers.values()) stopped.abort();
  }

  async #trackMembers(): Promise<void> {
    const { signal } = this.#closed;
    while (!signal.aborted) {
      this.#nodes.refreshIfOld();
      for (const [url, { stopped }] of this.#followers) {
        if (this.#nodes.members.includes(url)) continue;
        stopped.abort();
        this.#followers.delete(url);
      }
      this.#followNewMembers();
      await sleep(MEMBERS_CHECK_MS, signal);
    }
  }

  /** Returns the outcome of the first attempt at each new member: its error, or nothing. */
  #followNewMembers(): Promise<RejoinError | undefined>[] {
    const urls = this.#nodes.members.filter((url) => !this.#followers.has(url));
    return urls.map((url) => new Promise((onAttempt) => void this.#follow({ url, onAttempt })));
  }

  async #follow(start: Pick<Follower, "url" | "onAttempt">): Promise<void> {
    const follower: Follower = { ...start, stopped: new AbortController(), failures: 0, lacksBucket: false };
    this.#followers.set(follower.url, follower);
    while (!follower.stopped.signal.aborted) {
      const cause = await this.#listen(follower);
      const error = cause instanceof RejoinError ? cause : judge(cause, "idempotent", follower.url).error;
      if (!follower.stopped.signal.aborted) this.#onFailure(follower, error);
      follower.onAttempt(error);
      await sleep(backoffMs(++follower.failures), follower.stopped.signal);
    }
  }

  /** Reads one stream of one node, and returns why it ended. */
  async #listen(follower: Follower): Promise<unknown> {
    const stream = new AbortController();
    follower.stopped.signal.addEventListener("abort", () => stream.abort(), { signal: stream.signal });
    const abortAfter = (ms: number) => setTimeout(() => stream.abort(new Error(`no event within ${ms} ms`)), ms);
    let timer = abortAfter(START_MS_MAX);
    let lease: WatchLease | undefined;
    let unlisten: (() => void) | undefined;
    try {
      const peer = this.#nodes.peer(follower.url);
      unlisten = peer.listen((event) => event === "replaced" && stream.abort());
      lease = peer.channel.leaseForWatch();
      await this.#coverage.check(follower.url, lease.transport, stream.signal);
      const kv = createClient(Kv, lease.transport);
      const request = { bucket: this.#bucket, prefix: this.#prefix, position: follower.position };
      for await (const response of kv.watch(request, { signal: stream.signal })) {
        clearTimeout(timer);
        await this.#onResponse(follower, response);
        if (lease.silenceMsMax) timer = abortAfter(lease.silenceMsMax);
      }
      return new Error("the stream ended");
    } catch (cause) {
      return cause;
    } finally {
      clearTimeout(timer);
      stream.abort();
      unlisten?.();
      lease?.release();
      this.#coverage.forget(follower.url);
    }
  }

  async #onResponse(follower: Follower, { position, event }: WatchResponse): Promise<void> {
    // Nobody has reported what happened at this node between the start of the watch and its first event.
    const isLate = this.#hasStarted && !follower.position;
    Object.assign(follower, { position, failures: 0, lacksBucket: false });
    follower.onAttempt(undefined);
    if (isLate || event.case === "resync") await this.#events.put({ kind: "resync" });
    else if (event.case === "changed" && this.#isNews(event.value)) await this.#events.put(eventOf(event.value));
  }

  /** A refusal ends the watch. That there is no such bucket takes most nodes: one may just not have heard of it. */
  #onFailure(follower: Follower, error: RejoinError): void {
    if (error.reason === WRONG_CLUSTER) this.#nodes.onForeign(follower.url);
    follower.lacksBucket = error.reason === NO_SUCH_BUCKET;
    const followers = [...this.#followers.values()];
    const isServed = followers.some((other) => other !== follower && other.failures === 0);
    const isGone = !isServed && 2 * followers.filter(({ lacksBucket }) => lacksBucket).length > followers.length;
    if (!(follower.lacksBucket ? isGone : error instanceof RefusedError)) return;
    this.#failure ??= error;
    this.close();
  }

  /** Whether the change names a dot that was not reported, or has more dots than it names. Remembers them. */
  #isNews({ dots, standing }: Changed): boolean {
    const isNews = dots.length === 0 || dots.length !== standing || dots.some((dot) => !this.#dots.has(dot));
    for (const dot of dots) this.#dots.add(dot);
    if (this.#dots.size > DOTS_MAX) this.#dots.clear();
    return isNews;
  }
}

interface Watched {
  bucket: string;
  prefix: Uint8Array;
}

/** One node that is followed. */
interface Follower {
  url: string;
  stopped: AbortController;
  /** Of its last event. */
  position?: Uint8Array;
  /** Since its last event. */
  failures: number;
  lacksBucket: boolean;
  onAttempt(error: RejoinError | undefined): void;
}

/** A bounded queue from the followers to the reader. */
class EventQueue {
  readonly #events: WatchEvent[] = [];
  readonly #waiting: (() => void)[] = [];
  #isClosed = false;

  async put(event: WatchEvent): Promise<void> {
    while (this.#events.length >= EVENTS_MAX && !this.#isClosed) await this.#change();
    if (!this.#isClosed) this.#events.push(event);
    this.#wake();
  }

  /** Returns nothing once the queue is closed and empty. */
  async take(): Promise<WatchEvent | undefined> {
    while (this.#events.length === 0 && !this.#isClosed) await this.#change();
    this.#wake();
    return this.#events.shift();
  }

  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}

function eventOf({ key, dots, isLive, liveUntilMs }: Changed): WatchEvent {
  const expiresAt = liveUntilMs === undefined ? undefined : new Date(Number(liveUntilMs));
  return { kind: "changed", key: textOrBytes(key), dots, isLive, expiresAt };
}
