// Decides when a tab starts an exchange, and tells the other tabs what has happened.
//
// Every tab sends its own edits at once. One tab leads: it holds the waiting request, and retries what any tab has left.
//
// Invariant: at most one exchange runs among all tabs, and at most one more is waiting in each.

import { DeviceError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import type { Server } from "./server.ts";
import { backoffMs, sleep } from "./sleep.ts";
import type { Store } from "./store.ts";

/** A frozen tab can keep the lock for ever, and `sync` should not hang with it. */
const LOCK_TIMEOUT_MS = 300_000;
/** A waiting request that has lasted this long was served, however it has ended. */
const SERVED_MS = 10_000;

type Message =
  | { kind: "written" }
  | { kind: "warning"; id: string; text: string }
  | { kind: "outcome"; error?: { reason: string; message: string } };

export interface Observer {
  /** Called after each exchange of any tab. */
  onOutcome(error: DeviceError | undefined): void;
  onWarning(id: string, text: string): void;
}

export class Scheduler {
  readonly #name: string;
  readonly #store: Store;
  readonly #server: Server;
  readonly #observer: Observer;
  readonly #closed: AbortSignal;
  readonly #exchange: Exchange;
  readonly #channel: BroadcastChannel;
  #waiting: Promise<DeviceError | undefined> | undefined;
  #isLeader = false;
  #failures = 0;
  #isRetryDue = false;
  /** Present while the leader backs off from the feed. Aborting it ends the pause. */
  #pause: AbortController | undefined;

  constructor(name: string, store: Store, server: Server, observer: Observer, closed: AbortSignal) {
    this.#name = name;
    this.#store = store;
    this.#server = server;
    this.#observer = observer;
    this.#closed = closed;
    this.#exchange = new Exchange(store, server, (id, text) => this.#announce({ kind: "warning", id, text }));
    this.#channel = new BroadcastChannel(name);
    this.#channel.onmessage = ({ data }: MessageEvent<Message>) => this.#receive(data);
    closed.addEventListener("abort", () => this.#channel.close());
    addEventListener("online", () => this.start(), { signal: closed });
    navigator.locks.request(`${name} leader`, { signal: closed }, () => this.#lead()).catch(() => {});
    this.start();
  }

  /** Starts an exchange. Its failure shows only in the status. */
  start(): void {
    this.#run().catch(() => {});
  }

  async sync(): Promise<void> {
    const failure = await this.#run();
    if (failure) throw failure;
  }

  announceWrite(): void {
    this.#post({ kind: "written" });
  }

  #run(): Promise<DeviceError | undefined> {
    if (this.#waiting) return this.#waiting;
    const signal = AbortSignal.any([this.#closed, AbortSignal.timeout(LOCK_TIMEOUT_MS)]);
    const run: Promise<DeviceError | undefined> = navigator.locks
      .request(this.#name, { signal }, () => {
        this.#waiting = undefined;
        return this.#exchange.run();
      })
      .then(
        (failure) => {
          this.#report(failure);
          return failure;
        },
        (cause) => {
          if (this.#waiting === run) this.#waiting = undefined;
          this.#closed.throwIfAborted();
          const error = DeviceError.from(cause, "SYNC_FAILED", "the exchange could not run");
          this.#report(error);
          throw error;
        },
      );
    this.#waiting = run;
    return run;
  }

  async #lead(): Promise<void> {
    this.#isLeader = true;
    let failures = 0;
    while (!this.#closed.aborted) {
      const startedAt = performance.now();
      try {
        await this.#run();
        await this.#awaitChange();
        failures = 0;
      } catch {
        if (performance.now() - startedAt > SERVED_MS) failures = 0;
        this.#pause = new AbortController();
        await sleep(backoffMs(failures++), AbortSignal.any([this.#pause.signal, this.#closed]));
        this.#pause = undefined;
      }
    }
  }

  /** A page with changes is dropped, because a save may have overtaken it. */
  async #awaitChange(): Promise<void> {
    const store = this.#store;
    for (let earlyAnswers = 0; ;) {
      const { cursor } = store.feed;
      const startedAt = performance.now();
      const page = await this.#server.changes(cursor, true).catch((error: DeviceError) => {
        this.#report(error);
        throw error;
      });
      if (page.changes.length > 0 || page.startsReset || page.endsReset || !page.isCaughtUp) return;
      // An idle cursor has to advance too, or the history would leave it behind.
      const hasAdvanced = () => store.feed.cursor === cursor && page.cursor !== cursor;
      await store.write("relaxed", () =>
        hasAdvanced() ? { feed: { ...store.feed, cursor: page.cursor } } : undefined,
      );
      this.#retryLater();
      earlyAnswers = performance.now() - startedAt > SERVED_MS ? 0 : earlyAnswers + 1;
      if (earlyAnswers > 2) await sleep(backoffMs(0), this.#closed);
    }
  }

  /** Also covers a tab that closes before it has sent its edit. */
  async #retryLater(): Promise<void> {
    const hasWork = () => this.#failures > 0 || this.#store.unsettled.size > 0;
    if (!this.#isLeader || this.#isRetryDue || !hasWork()) return;
    this.#isRetryDue = true;
    await sleep(backoffMs(this.#failures), this.#closed);
    this.#isRetryDue = false;
    if (hasWork() && !this.#pause) this.start();
  }

  #report(error: DeviceError | undefined): void {
    this.#post({ kind: "outcome", error: error && { reason: error.reason, message: error.message } });
    this.#record(error);
  }

  #record(error: DeviceError | undefined): void {
    if (this.#closed.aborted) return;
    this.#failures = error ? this.#failures + 1 : 0;
    if (!error) this.#pause?.abort();
    this.#observer.onOutcome(error);
    this.#retryLater();
  }

  #announce(message: Message): void {
    this.#post(message);
    this.#receive(message);
  }

  #post(message: Message): void {
    if (!this.#closed.aborted) this.#channel.postMessage(message);
  }

  #receive(message: Message): void {
    if (message.kind === "warning") this.#observer.onWarning(message.id, message.text);
    else if (message.kind === "outcome") {
      this.#record(message.error && new DeviceError(message.error.reason, message.error.message));
    } else {
      this.#store.refresh().then(
        () => this.#retryLater(),
        () => {},
      );
    }
  }
}
