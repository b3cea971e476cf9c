// Runs a task for each document that needs it: after a short delay, a few documents at a time, until it succeeds.
//
// Invariant: a document has one run at a time, and every request is followed by a run that starts after it.

import { setTimeout as sleep } from "node:timers/promises";
import pLimit from "p-limit";

/** Collects the keystrokes of a fast typist, and is hard to notice at another server. */
const DELAY_MS = 100;
/** Short, because a shutdown waits out the pause between two attempts. */
const RETRY_MS_MAX = 2_000;
/** After an outage all documents are due at once. */
const CONCURRENT_RUNS_MAX = 32;

export class Scheduler {
  readonly #run: (name: string, signal: AbortSignal) => Promise<void>;
  readonly #onError: (name: string, error: Error) => void;
  readonly #limit = pLimit(CONCURRENT_RUNS_MAX);
  readonly #due = new Set<string>();
  readonly #workers = new Map<string, Promise<void>>();
  readonly #stopped = new AbortController();

  /** `onError` gets the first of consecutive failures, and those that differ from the one before. */
  constructor(
    run: (name: string, signal: AbortSignal) => Promise<void>,
    onError: (name: string, error: Error) => void,
  ) {
    this.#run = run;
    this.#onError = onError;
  }

  request(name: string): void {
    this.#due.add(name);
    if (!this.#workers.has(name)) this.#workers.set(name, this.#work(name));
  }

  /** Resolves when nothing is due or running. */
  async idle(): Promise<void> {
    while (this.#workers.size > 0) await Promise.all(this.#workers.values());
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #work(name: string): Promise<void> {
    const { signal } = this.#stopped;
    let failures = 0;
    let lastMessage: string | undefined;
    do {
      await sleep(failures === 0 ? DELAY_MS : retryMs(failures));
      try {
        await this.#limit(() => {
          this.#due.delete(name);
          return this.#run(name, signal);
        });
        failures = 0;
        lastMessage = undefined;
      } catch (cause) {
        const error = cause as Error;
        this.#due.add(name);
        failures++;
        if (!signal.aborted && error.message !== lastMessage) this.#onError(name, error);
        lastMessage = error.message;
      }
    } while (this.#due.has(name) && !signal.aborted);
    this.#workers.delete(name);
  }
}

/** The pause after a number of consecutive failures, with jitter. */
export function retryMs(failures: number): number {
  return Math.min(DELAY_MS * 2 ** failures, RETRY_MS_MAX) * (0.5 + Math.random() / 2);
}
