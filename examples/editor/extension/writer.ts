// Puts the updates of documents in batches, without a context.
//
// Yjs ignores an update that it already has, so a put is repeated after any failure, also after an unknown outcome.
//
// Invariant: an update is forgotten only when a put of it was acknowledged. It outlives its unloaded document.

import { type Bucket, RefusedError } from "rejoin-client";
import { mergeUpdates } from "yjs";
import { Scheduler } from "./scheduler.ts";

/** The nodes repeat a warning with every put. */
const WARNING_INTERVAL_MS = 60_000;

interface WriterOptions {
  bucket: Bucket<Uint8Array>;
  batchBytesMax: number;
  unsavedBytesMax: number;
  onStored(): void;
  onError(error: Error): void;
}

interface Backlog {
  updates: Uint8Array[];
  /** The last put failed in a way that waiting is unlikely to fix. */
  isRefused: boolean;
}

export class UpdateWriter {
  readonly #options: WriterOptions;
  readonly #scheduler: Scheduler;
  readonly #backlogs = new Map<string, Backlog>();
  #unsavedBytes = 0;
  #warnedAt = -Infinity;

  constructor(options: WriterOptions) {
    this.#options = options;
    this.#scheduler = new Scheduler(
      (name, signal) => this.#put(name, signal),
      (name, cause) => options.onError(new Error(`storing "${name}": ${cause.message}`, { cause })),
    );
  }

  /** Whether more edits of this document should be taken from editors. */
  accepts(name: string): boolean {
    return this.#unsavedBytes < this.#options.unsavedBytesMax && !this.#backlogs.get(name)?.isRefused;
  }

  add(name: string, update: Uint8Array): void {
    const backlog = this.#backlogs.get(name) ?? { updates: [], isRefused: false };
    this.#backlogs.set(name, backlog);
    backlog.updates.push(update);
    this.#unsavedBytes += update.length;
    this.#scheduler.request(name);
  }

  /** Stores what is left, or throws. */
  async flushAndStop(timeoutMs: number): Promise<void> {
    const timer = setTimeout(() => this.#scheduler.stop(), timeoutMs);
    await this.#scheduler.idle();
    clearTimeout(timer);
    this.#scheduler.stop();
    if (this.#backlogs.size === 0) return;
    throw new Error(`edits of these documents may not be stored: ${JSON.stringify([...this.#backlogs.keys()])}`);
  }

  async #put(name: string, signal: AbortSignal): Promise<void> {
    const backlog = this.#backlogs.get(name);
    if (!backlog) return;
    // The batch takes the place of its parts, so that a retry does not pack them again.
    const parts = takeBatch(backlog.updates, this.#options.batchBytesMax);
    const batch = mergeUpdates(parts);
    this.#unsavedBytes += batch.length - parts.reduce((sum, update) => sum + update.length, 0);
    backlog.updates.unshift(batch);
    try {
      const { warnings } = await this.#options.bucket.put(name, batch, { omitValue: true, signal });
      this.#warn(name, warnings);
    } catch (error) {
      backlog.isRefused ||= error instanceof RefusedError;
      throw error;
    }
    backlog.isRefused = false;
    backlog.updates.shift();
    this.#unsavedBytes -= batch.length;
    if (backlog.updates.length === 0) this.#backlogs.delete(name);
    else this.#scheduler.request(name);
    this.#options.onStored();
  }

  #warn(name: string, warnings: string[]): void {
    if (warnings.length === 0 || performance.now() - this.#warnedAt < WARNING_INTERVAL_MS) return;
    this.#warnedAt = performance.now();
    this.#options.onError(new Error(`stored "${name}" with a warning: ${warnings.join("; ")}`));
  }
}

/** Removes the oldest updates that fit in one put, and at least one. After an outage, all may be too much. */
function takeBatch(updates: Uint8Array[], bytesMax: number): Uint8Array[] {
  let bytes = 0;
  const excess = updates.findIndex((update) => {
    bytes += update.length;
    return bytes > bytesMax;
  });
  return updates.splice(0, excess === -1 ? updates.length : Math.max(1, excess));
}
