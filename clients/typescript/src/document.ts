// An open document of a bucket that merges edits.
//
// Invariant: `value` differs from what the base has seen only by the application's own changes.

import type { Bucket, GetOptions, WriteOptions } from "./bucket.js";
import { type Codec, text } from "./codec.js";
import { RefusedError, UnavailableError } from "./errors.js";
import * as known from "./known-options.js";
import { isSame } from "./round-trip.js";
import { Base, type Save } from "./save.js";
import { checkOptions } from "./unknown-options.js";
import { type Applied, type Context, type Key, type Read, versionsOf } from "./values.js";

/** Made by `Bucket.open`. Change `value`, and call `save`. Concurrent calls take turns. */
export class OpenDocument<T> {
  /** For a missing key, what the codec makes of `{}`. A save replaces it, so keep no references to its parts. */
  value!: T;
  /** Empty, unless a field has concurrent values that no rule decides. `value` then starts as the first of these. */
  siblings: readonly T[] = [];
  /** Those of the last save, such as that a removal has voided a change. */
  warnings: readonly string[] = [];
  readonly #bucket: Bucket<Uint8Array>;
  readonly #key: Key;
  readonly #codec: Codec<T>;
  #base!: Base;
  /** A save that may be stored, and whose context is not known yet. */
  #pending: Save | undefined;
  #turn: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(bucket: Bucket<Uint8Array>, key: Key, codec: Codec<T>, read: Read<Uint8Array>) {
    this.#bucket = bucket;
    this.#key = key;
    this.#codec = codec;
    this.#showRead(read);
  }

  /** Whether the key had a document when it was last read or written. */
  get exists(): boolean {
    return this.#base.documents.length > 0;
  }

  /**
   * Stores the changes to `value`, which then is the merged document. If `value` is changed while the save is in
   * flight, it stays as it is, and the next save stores those changes. After an error it is unchanged too.
   *
   * After `UnknownOutcomeError`, call `save` again: it repeats the request under the same id. `DOCUMENT_GONE` means
   * that the document was deleted or has expired; `reload` to start again.
   */
  save(options: WriteOptions = {}): Promise<void> {
    checkOptions("save", options, known.WRITE);
    return this.#inTurn(() => this.#save(options, false));
  }

  /** As `save`, and `value` also decides every field in which the `siblings` differ. */
  settle(options: WriteOptions = {}): Promise<void> {
    checkOptions("settle", options, known.WRITE);
    return this.#inTurn(() => this.#save(options, true));
  }

  /** Gets the document again, and discards unsaved changes. */
  reload(options: GetOptions = {}): Promise<void> {
    checkOptions("reload", options, known.READ);
    return this.#inTurn(async () => this.#showRead(await this.#bucket.get(this.#key, options)));
  }

  /** Deletes the document, with any concurrent edits. `value` is then empty, and a save creates the key again. */
  delete(options: WriteOptions = {}): Promise<void> {
    checkOptions("a document's delete", options, known.WRITE);
    return this.#inTurn(async () => {
      if (!this.exists) await this.#confirm(options);
      const { context, warnings } = await this.#bucket.delete(this.#key, { ...options, context: this.#base.context });
      this.warnings = warnings;
      try {
        this.#show(context, []);
      } catch {
        // The delete has succeeded, although the codec takes no empty document.
        this.#goOnFrom(new Base(context, []));
      }
    });
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => undefined);
    return done;
  }

  async #save(options: WriteOptions, settles: boolean): Promise<void> {
    const edited = new Uint8Array(this.#codec.encode(this.value));
    this.warnings = [];
    if (this.#pending && (settles || !isSame(this.#pending.edited, edited))) await this.#confirm(options);
    const { context, documents, seen } = this.#base;
    const save =
      this.#pending ?? new Base(context, settles ? documents : documents.slice(0, 1), seen).save(edited, this.#codec);
    const applied = await this.#send(save, options, false);
    // The save is stored, so what follows must not fail it.
    await this.#onSaved(save, applied, options).catch((error: unknown) => {
      this.warnings = [...this.warnings, `the merged document could not be read: ${String(error)}`];
    });
  }

  async #onSaved(save: Save, { context, view, siblings }: Applied<Uint8Array>, options: WriteOptions): Promise<void> {
    const isUnchanged = () => isSame(this.#codec.encode(this.value), save.edited);
    try {
      if (!view) this.#goOnFrom(new Base(context, [save.to], save.edited));
      else if (isUnchanged()) this.#show(context, [view]);
    } finally {
      await this.#confirm(options);
    }
    if (!siblings) return;
    const read = await this.#bucket.get(this.#key, options);
    if (read.kind === "siblings" && isUnchanged()) this.#showRead(read);
  }

  /** Repeats the pending save, for the context of its own document, which later changes have started from. */
  async #confirm(options: WriteOptions): Promise<void> {
    const pending = this.#pending;
    if (!pending) return;
    const { context } = await this.#send(pending, options, true);
    this.#goOnFrom(new Base(context, [pending.to], pending.edited));
  }

  async #send(save: Save, options: WriteOptions, omitValue: boolean): Promise<Applied<Uint8Array>> {
    const { operation, context, requestId } = save;
    const earlier = this.#pending;
    this.#pending = save;
    try {
      const applied = await this.#bucket.apply(this.#key, operation, { ...options, context, requestId, omitValue });
      this.warnings = [...new Set([...this.warnings, ...(applied.warnings ?? [])])];
      return applied;
    } catch (error) {
      if (error instanceof RefusedError) this.#pending = undefined;
      if (error instanceof UnavailableError) this.#pending = earlier;
      throw error;
    }
  }

  #showRead(read: Read<Uint8Array>): void {
    const documents = versionsOf(read)
      .sort((one, other) => other.writtenAt.getTime() - one.writtenAt.getTime())
      .map(({ value }) => value);
    this.#show(read.context, documents);
  }

  #show(context: Context, documents: Uint8Array[]): void {
    const value = this.#codec.decode(documents[0] ?? text.encode("{}"));
    const siblings = documents.length > 1 ? documents.map((document) => this.#codec.decode(document)) : [];
    this.#goOnFrom(new Base(context, documents, this.#codec.encode(value)));
    this.value = value;
    this.siblings = siblings;
  }

  #goOnFrom(base: Base): void {
    this.#base = base;
    this.#pending = undefined;
    this.siblings = [];
  }
}
