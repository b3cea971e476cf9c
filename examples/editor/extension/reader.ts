// Loads documents, and keeps the open ones up to date with one watch of the bucket.
//
// Invariant: an open document is read after each of its changes, and after each gap in the watch.

import { setTimeout as sleep } from "node:timers/promises";
import type { Bucket } from "rejoin-client";
import { applyUpdate, type Doc } from "yjs";
import { retryMs, Scheduler } from "./scheduler.ts";

/** The pause between reads of an unchanged document grows fourfold, up to this multiple of the first. */
const REREAD_FACTOR_MAX = 64;

interface ReaderOptions {
  bucket: Bucket<Uint8Array>;
  rereadMs: number;
  onError(error: Error): void;
}

interface OpenDocument {
  document: Doc;
  /** Since its last change. */
  reads: number;
  reread?: NodeJS.Timeout;
}

/** It is the origin of the Yjs transactions that bring nothing but stored edits. */
export class DocumentReader {
  readonly #options: ReaderOptions;
  readonly #scheduler: Scheduler;
  readonly #open = new Map<string, OpenDocument>();
  readonly #stopped = new AbortController();

  constructor(options: ReaderOptions) {
    this.#options = options;
    this.#scheduler = new Scheduler(
      (name, signal) => this.#refresh(name, signal),
      (name, cause) => options.onError(new Error(`reading "${name}": ${cause.message}`, { cause })),
    );
    void this.#watch();
  }

  /** Applies what is stored to a document. */
  async load(name: string, document: Doc, signal?: AbortSignal): Promise<void> {
    // The stored state is a Yjs update. Unlike the view, it can be read while the bucket's plugin is not running.
    const read = await this.#options.bucket.get(name, { raw: true, signal });
    if (read.kind === "absent" || document.isDestroyed) return;
    for (const { value } of read.kind === "siblings" ? read.siblings : [read]) {
      // Yjs holds back an editor's update that depends on a missing one. If this one releases it, it must be stored.
      const hasHeldEdits = document.store.pendingStructs !== null || document.store.pendingDs !== null;
      applyUpdate(document, value, hasHeldEdits ? null : this);
    }
  }

  /** Keeps a loaded document up to date until it is destroyed. */
  follow(name: string, document: Doc): void {
    const open: OpenDocument = { document, reads: 0 };
    this.#open.set(name, open);
    document.once("destroy", () => {
      clearTimeout(open.reread);
      if (this.#open.get(name) === open) this.#open.delete(name);
    });
    // It may have changed while it was loading.
    this.#onChange(name);
  }

  stop(): void {
    this.#stopped.abort();
    this.#scheduler.stop();
  }

  /** The client resumes broken streams by itself. This starts again when it gives up, as for a rejected token. */
  async #watch(): Promise<void> {
    const { signal } = this.#stopped;
    let failures = 0;
    while (!signal.aborted) {
      try {
        const watch = await this.#options.bucket.watch({ signal });
        failures = 0;
        this.#onGap();
        for await (const event of watch) {
          if (event.kind === "resync") this.#onGap();
          else if (typeof event.key === "string") this.#onChange(event.key);
        }
      } catch (cause) {
        if (signal.aborted) return;
        if (failures === 0) this.#options.onError(new Error(`watching: ${(cause as Error).message}`, { cause }));
      }
      await sleep(retryMs(++failures), undefined, { ref: false });
    }
  }

  #onGap(): void {
    for (const name of this.#open.keys()) this.#onChange(name);
  }

  #onChange(name: string): void {
    const open = this.#open.get(name);
    if (!open) return;
    open.reads = 0;
    this.#scheduler.request(name);
  }

  async #refresh(name: string, signal: AbortSignal): Promise<void> {
    const open = this.#open.get(name);
    if (!open) return;
    await this.load(name, open.document, signal);
    // An event comes from the first replica that has a change, and the get may have asked others. A write that only
    // fallback nodes hold has no event at all.
    const pauseMs = this.#options.rereadMs * Math.min(4 ** open.reads++, REREAD_FACTOR_MAX);
    clearTimeout(open.reread);
    open.reread = setTimeout(() => this.#scheduler.request(name), pauseMs).unref();
  }
}
