// Decides when a tab starts an exchange, and tells the other tabs what has happened.
//
// Every tab sends its own edits at once. One tab leads: it holds the waiting request, and retries what any tab has left.
//
// Invariant: at most one exchange runs among all tabs, and at most one more is waiting in each.

import { DeviceError } from "./errors.ts";
import { Exchange } from "./exchange.ts";
import type { Server } from "./server.ts";
import { backoffMs, sleep } from "./time.ts";
import type { Store } from "./store.ts";

/** A frozen tab can keep the lock for ever, and `sync` should not hang with it. */
const LOCK_TIMEOUT_MS = 300_000;
/** A waiting request that has lasted this long was served, however it has ended. */
const SERVED_MS = 10_000;
/** Limits the rate of requests if something answers them without waiting. */
const EMPTY_PAGE_PAUSE_MS = 50;

/** A warning, the outcome of an exchange, or else the news of a write. */
type Message = { warning?: [id: string, text: string]; outcome?: [reason: string, message: string] | [] };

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
    this.#exchange = new Exchange(store, server, (...warning) => {
      this.#post({ warning });
      observer.onWarning(...warning);
    });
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
    this.#post({});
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
          const error = DeviceError.from(cause, "SYNC_FAILED", "the exchange failed");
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

  /** Its pages are not stored, because a save may have overtaken them. */
  async #awaitChange(): Promise<void> {
    for (let { cursor } = this.#store.feed; ;) {
      const page = await this.#server.changes(cursor, true).catch((error: DeviceError) => {
        this.#report(error);
        throw error;
      });
      if (page.changes.length > 0 || page.resets || !page.caught_up) return;
      cursor = page.cursor;
      // A tab may have died before it could announce an edit.
      await this.#store.refresh();
      this.#retryLater();
      await sleep(EMPTY_PAGE_PAUSE_MS, this.#closed);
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
    this.#post({ outcome: error ? [error.reason, error.message] : [] });
    this.#record(error);
  }

  #record(error: DeviceError | undefined): void {
    if (this.#closed.aborted) return;
    this.#failures = error ? this.#failures + 1 : 0;
    if (!error) this.#pause?.abort();
    this.#observer.onOutcome(error);
    this.#retryLater();
  }

  #post(message: Message): void {
    if (!this.#closed.aborted) this.#channel.postMessage(message);
  }

  #receive({ warning, outcome }: Message): void {
    if (warning) this.#observer.onWarning(...warning);
    else if (outcome) this.#record(outcome.length === 2 ? new DeviceError(...outcome) : undefined);
    else
      this.#store.refresh().then(
        () => this.#retryLater(),
        () => {},
      );
  }
}
