// Exchanges notes with the cluster whenever it can be reached: uploads edits, then downloads what others have changed.
//
// Any step may fail and be repeated. Uploading a document twice is harmless, because merged with itself it is unchanged.
//
// Invariant: a note that cannot be exchanged holds up no other.

import { type Bucket, bytes, connect, type Read, RefusedError, type Watch } from "rejoin-client";
import type { Config } from "./config.ts";
import { readDocument } from "./editor.ts";
import { isUploaded, type Store, type StoredNote } from "./store.ts";

/** Fires `change` when `isOnline` or `failures` may have changed. */
export class Sync extends EventTarget {
  /** The last exchange succeeded. */
  isOnline = false;
  isPaused = false;
  /** Why the last attempt has failed, for each note that the cluster refuses or holds in an unusable form. */
  readonly failures = new Map<string, string>();
  #bucket: Bucket<Uint8Array> | undefined;
  /** The notes to download in the next exchange. */
  #stale: Set<string> | "all" = "all";
  #isRunning = false;
  #isWanted = false;

  constructor(
    private readonly config: Config,
    private readonly store: Store,
  ) {
    super();
  }

  /** Asks for an exchange that downloads this note, or all notes. Exchanges run one at a time. */
  async request(id?: string): Promise<void> {
    if (id === undefined) this.#stale = "all";
    else if (this.#stale !== "all") this.#stale.add(id);
    this.#isWanted = true;
    if (this.#isRunning) return;
    this.#isRunning = true;
    while (this.#isWanted && !this.isPaused) {
      const stale = this.#stale;
      [this.#stale, this.#isWanted] = [new Set(), false];
      try {
        await this.#exchange(stale);
        this.isOnline = true;
      } catch (error) {
        console.warn(error);
        [this.#stale, this.isOnline] = ["all", false];
      }
      this.dispatchEvent(new Event("change"));
    }
    this.#isRunning = false;
  }

  async #exchange(stale: Set<string> | "all"): Promise<void> {
    const bucket = (this.#bucket ??= await this.#connect());
    const local = await this.store.all();
    const ids = new Set(stale === "all" ? [] : stale);
    const refused = new Set<string>();
    for (const note of local.filter((note) => !isUploaded(note))) {
      try {
        // No read first: the cluster merges the document with whatever its context does not cover.
        await bucket.put(note.id, note.document, { context: note.context });
        await this.store.markUploaded(note);
      } catch (error) {
        if (!(error instanceof RefusedError)) throw error;
        refused.add(note.id);
        this.failures.set(note.id, error.message);
      }
      ids.add(note.id);
    }
    if (stale === "all") for await (const key of bucket.keys()) ids.add(String(key));

    const keys = [...ids];
    let outage: Error | undefined;
    for (const [index, item] of (await bucket.batchGet(keys)).entries()) {
      const id = keys[index]!;
      if (!item.ok && !(item.error instanceof RefusedError)) {
        outage = item.error;
        continue;
      }
      try {
        if (!item.ok) throw item.error;
        await this.#download(id, item.result, local);
        if (!refused.has(id)) this.failures.delete(id);
      } catch (error) {
        this.failures.set(id, String(error));
      }
    }
    if (outage) throw outage;
  }

  async #download(id: string, read: Read<Uint8Array>, local: StoredNote[]): Promise<void> {
    if (read.kind === "absent" || local.some((note) => note.id === id && note.context === read.context)) return;
    const documents = read.kind === "value" ? [read.value] : read.siblings.map(({ value }) => value);
    // This throws for a value that is no document. Once stored, it would keep the page from showing any note.
    for (const document of documents) readDocument(document);
    await this.store.addDownload(id, documents, read.context);
  }

  async #connect(): Promise<Bucket<Uint8Array>> {
    const bucket = (await connect({ nodes: this.config.nodes })).bucket(this.config.bucket, bytes);
    this.#follow(await bucket.watch()).catch(console.warn);
    return bucket;
  }

  /** The watch reconnects by itself after a time offline. */
  async #follow(watch: Watch): Promise<void> {
    for await (const event of watch) void this.request(event.kind === "changed" ? String(event.key) : undefined);
  }
}
