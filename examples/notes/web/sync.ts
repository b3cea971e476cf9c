// Exchanges notes with the cluster whenever it can be reached: uploads edits, and follows the notebook's feed.
//
// Any step may fail and be repeated. Uploading a document twice is harmless, because merged with itself it is unchanged.
//
// Invariant: a note that cannot be exchanged holds up no other, and a failed feed holds up no upload.

import { type Bucket, bytes, connect, type Read, RefusedError } from "rejoin-client";
import type { Config } from "./config.ts";
import { readDocument } from "./editor.ts";
import { isUploaded, type Store, type StoredNote } from "./store.ts";

/** The pause after a failure: short for a writer, and no burden on a cluster that is recovering. */
const RETRY_MS = 3_000;

/** Fires `change` when `isOnline` or `failures` may have changed. */
export class Sync extends EventTarget {
  readonly #config: Config;
  readonly #store: Store;
  /** Takes effect with `restart`. */
  isPaused = false;
  #bucket: Promise<Bucket<Uint8Array>> | undefined;
  #cursor: Uint8Array | undefined;
  #feed = new AbortController();
  #isFollowing = false;
  #hasUploadFailed = false;
  #isUploadQueued = false;
  #retry: ReturnType<typeof setTimeout> | undefined;
  /** The notes that the cluster has refused. Each is sent again after an edit or a restart. */
  readonly #refused = new Map<string, { edits: number; message: string }>();
  /** Why a note could not be downloaded. */
  readonly #unusable = new Map<string, string>();
  /** The notes to get after each page, because their download has failed and the feed does not repeat it. */
  readonly #unread = new Set<string>();

  constructor(config: Config, store: Store) {
    super();
    this.#config = config;
    this.#store = store;
    // Also for the edits of other tabs, which may be closed before they have uploaded them.
    store.addEventListener("change", () => this.#queueUpload());
  }

  /** The feed has caught up, and the last upload succeeded. */
  get isOnline(): boolean {
    return this.#isFollowing && !this.#hasUploadFailed;
  }

  /** Why the last attempt has failed, for each note that the cluster refuses or holds in an unusable form. */
  get failures(): Map<string, string> {
    return new Map([...this.#unusable, ...Array.from(this.#refused, ([id, { message }]) => [id, message] as const)]);
  }

  /** Resumes the feed and the uploads at once, or stops them if paused. */
  restart(): void {
    this.#feed.abort();
    this.#feed = new AbortController();
    if (!this.isPaused) void this.#follow(this.#feed.signal);
    this.#refused.clear();
    this.#queueUpload();
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const collection = this.#config.notebook;
    while (!signal.aborted) {
      try {
        const bucket = await this.#connect();
        // Resets need no handling, because a device never drops a note.
        for await (const page of bucket.changes({ collection, cursor: this.#cursor, signal })) {
          for (const change of page.changes) {
            if (typeof change.key !== "string" || change.key === collection) continue;
            const id = change.key.slice(this.#keyOf("").length);
            if (change.kind === "error") this.#unread.add(id);
            else await this.#download(id, change);
          }
          for (const id of this.#unread) {
            await bucket.get(this.#keyOf(id), { signal }).then(
              (read) => this.#download(id, read),
              (error) => this.#unusable.set(id, String(error)),
            );
          }
          this.#cursor = page.cursor;
          this.#isFollowing ||= page.caughtUp;
          this.dispatchEvent(new Event("change"));
        }
      } catch (error) {
        if (signal.aborted) return;
        console.warn(error);
        // The cursor may be that of a bucket that was removed.
        if (error instanceof RefusedError) this.#cursor = undefined;
        this.#isFollowing = false;
        this.dispatchEvent(new Event("change"));
        await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
  }

  async #download(id: string, read: Read<Uint8Array>): Promise<void> {
    this.#unread.delete(id);
    this.#unusable.delete(id);
    if (read.kind === "absent") return;
    const documents = read.kind === "value" ? [read.value] : read.siblings.map(({ value }) => value);
    try {
      if ((await this.#store.get(id))?.context === read.context) return;
      // This throws for a value that is no document. Once stored, it would keep the page from showing any note.
      for (const document of documents) readDocument(document);
      await this.#store.addDownload(id, documents, read.context);
    } catch (error) {
      this.#unusable.set(id, String(error));
      // The device's storage has failed, and may work later.
      if (error instanceof DOMException) this.#unread.add(id);
    }
  }

  #queueUpload(): void {
    if (this.#isUploadQueued) return;
    this.#isUploadQueued = true;
    // One tab at a time, or each of them would upload every edit.
    void navigator.locks.request("upload", async () => {
      this.#isUploadQueued = false;
      clearTimeout(this.#retry);
      if (this.isPaused) return;
      try {
        for (const note of await this.#store.all()) {
          if (isUploaded(note)) this.#refused.delete(note.id);
          else if (this.#refused.get(note.id)?.edits !== note.edits) await this.#upload(note);
        }
        this.#hasUploadFailed = false;
      } catch (error) {
        console.warn(error);
        this.#hasUploadFailed = true;
        this.#retry = setTimeout(() => this.#queueUpload(), RETRY_MS);
      }
      this.dispatchEvent(new Event("change"));
    });
  }

  async #upload(note: StoredNote): Promise<void> {
    const bucket = await this.#connect();
    try {
      // No read first: the cluster merges the document with whatever its context does not cover.
      await bucket.put(this.#keyOf(note.id), note.document, { context: note.context });
      await this.#store.markUploaded(note);
    } catch (error) {
      if (!(error instanceof RefusedError) || error.reason === "NO_SUCH_BUCKET") throw error;
      // The device may have the note from another key or bucket.
      if (error.reason === "BAD_CONTEXT" && note.context) return this.#upload({ ...note, context: "" });
      this.#refused.set(note.id, { edits: note.edits, message: error.message });
    }
  }

  #keyOf(id: string): string {
    return `${this.#config.notebook}/${id}`;
  }

  #connect(): Promise<Bucket<Uint8Array>> {
    return (this.#bucket ??= connect({ nodes: this.#config.nodes }).then(
      (client) => client.bucket(this.#config.bucket, bytes),
      (error) => {
        this.#bucket = undefined;
        throw error;
      },
    ));
  }
}
