// An open document of a bucket that merges edits.
//
// Invariant: `value` differs from what the base has seen only by the application's own changes.

import type { Bucket, GetOptions, SaveOptions, WriteOptions } from "./bucket.ts";
import { type Codec, decodeText, encodeText, isJsonCodec, mayFillIn, snapshotOf } from "./codec.ts";
import { Detached } from "./detached.ts";
import { type DocumentState, encodeDump } from "./dump.ts";
import { RefusedError, UnavailableError } from "./errors.ts";
import { type Identities, identitiesOf } from "./identities.ts";
import { InPlaceMerge } from "./in-place.ts";
import { isEquivalent } from "./json-text.ts";
import * as known from "./known-options.ts";
import { AUTO, type Layout } from "./layout.ts";
import type { RequestOptions } from "./nodes.ts";
import { changedPartsOf } from "./outline.ts";
import { Splitter } from "./parts.ts";
import { Base, FINAL_REFUSALS, roundTrip, type Save, sendSave } from "./save.ts";
import { undoesMerge } from "./stale.ts";
import { checkOptions } from "./unknown-options.ts";
import { type Applied, type Context, type Read, versionsOf } from "./values.ts";

/** @internal What a document needs of its bucket. */
export interface DocumentHome<T> {
  bucket: Bucket<string>;
  codec: Codec<T>;
  layout(options: RequestOptions): Promise<Layout>;
}

/** The save that was made of `value` as it is now, with the work that need not be done again. */
interface Saved {
  save: Save;
  /** It knows the texts of the save. */
  splitter: Splitter;
  /** The JSON of each field of `value`. */
  written: Map<string, string>;
}

/** Made by `Bucket.open` and `Bucket.restore`. Change `value`, and call `save`. Concurrent calls take turns. */
export class OpenDocument<T> {
  /** Empty, unless a field has concurrent values that no rule decides. `value` then starts as the first of these. */
  siblings: readonly T[] = [];
  /** Those of the last save, such as that a removal has voided a change. */
  warnings: readonly string[] = [];
  readonly #home: DocumentHome<T>;
  readonly #key: Uint8Array;
  #value: T;
  /** How `value` encoded before a save merged it, until the program reads `value`. */
  #unread: string | undefined;
  /** The same, if the program has assigned another object meanwhile. */
  #suspect: string | undefined;
  readonly #detached = new Detached();
  #base: Base;
  /** A save that may be stored, and whose context is not known yet. */
  #pending: Save | undefined;
  /** After `saveCopy`, the objects of `value` are the program's state, and are never changed. */
  #holdsCopies = false;
  /** The objects of `value` when it encoded as `seen`. They count only while that is what the base has seen. */
  #shown: { seen: string | undefined; identities: Identities | undefined };
  #turn: Promise<unknown> = Promise.resolve();

  private constructor(home: DocumentHome<T>, key: Uint8Array, base: Base, value: T) {
    this.#home = home;
    this.#key = key;
    this.#base = base;
    this.#value = value;
    this.siblings = this.#siblingsOf(base.documents);
    this.#shown = { seen: base.seen, identities: this.#identities() };
  }

  /** @internal */
  static open<T>(home: DocumentHome<T>, key: Uint8Array, read: Read<string>): OpenDocument<T> {
    const documents = latestFirst(read);
    const value = decodeText(home.codec, documents[0] ?? "{}");
    return new OpenDocument(home, key, new Base(read.context, documents, snapshotOf(home.codec, value)), value);
  }

  /** @internal */
  static restore<T>(home: DocumentHome<T>, state: DocumentState): OpenDocument<T> {
    const { key, context, documents, seen, edited, pending } = state;
    // The type may have changed since the dump. What it now drops or adds must not pass for an edit.
    const base = new Base(context, documents, seen && roundTrip(seen, home.codec));
    const document = new OpenDocument(home, key, base, decodeText(home.codec, edited));
    // The items of unsaved changes are not where they were shown.
    if (edited !== seen) document.#shown.identities = undefined;
    document.#pending = pending && { ...pending, edited: roundTrip(pending.edited, home.codec) };
    return document;
  }

  /**
   * For a missing key, what the codec makes of `{}`. Saves and reloads change its objects in place, so references to them
   * stay current. Frozen objects are replaced. A copy from before a save, which lacks what that has merged, is refused
   * with `STALE_VALUE`. So is a change to a kept item without an id, if another writer has changed or replaced it.
   */
  get value(): T {
    this.#unread = undefined;
    return this.#value;
  }

  set value(value: T) {
    if (value !== this.#value) this.#suspect ??= this.#unread;
    this.#value = value;
  }

  /** Whether the key had a document when it was last read or written. */
  get exists(): boolean {
    return this.#base.documents.length > 0;
  }

  /**
   * Stores the changes to `value`, and merges those of other writers into it. If `value` is changed while the save is in
   * flight, it stays as it is, and the next save stores those changes. After an error it is unchanged too.
   *
   * After `UnknownOutcomeError`, call `save` again: it repeats the request under the same id. `DOCUMENT_GONE` means
   * that the document was deleted or has expired; `reload` to start again. `UNCLEAR_EDIT` means that several items of an
   * array were changed at once, and that a wrong guess would lose what the codec does not show of them, or that the
   * codec would not read a change back.
   */
  async save(options: SaveOptions = {}): Promise<void> {
    const [write, isConditional] = splitCondition("save", options);
    return this.#inTurn(() => this.#saveAndShow(write, false, isConditional));
  }

  /** As `save`, and `value` also decides every field in which the `siblings` differ. */
  async settle(options: SaveOptions = {}): Promise<void> {
    const [write, isConditional] = splitCondition("settle", options);
    return this.#inTurn(() => this.#saveAndShow(write, true, isConditional));
  }

  /**
   * For programs that copy their state. Stores what differs between `copy` and the previous copy, or the document as
   * `open`, `save` or `reload` last showed it. `value` then is `copy`, without other writers' edits: `reload` shows those.
   * From the first call on, saves and reloads replace `value`, and change none of its objects.
   */
  async saveCopy(copy: T, options: SaveOptions = {}): Promise<void> {
    const [write, isConditional] = splitCondition("saveCopy", options);
    return this.#inTurn(async () => {
      const edited = encodeText(this.#home.codec, copy);
      this.#value = copy;
      this.#holdsCopies = true;
      this.#unread = this.#suspect = undefined;
      const save = await this.#prepare(edited, await this.#home.layout(write), write, false);
      await this.#sendAsOwn(isConditional ? { ...save, isConditional } : save, write);
    });
  }

  /** Gets the document again, and discards unsaved changes. */
  async reload(options: GetOptions = {}): Promise<void> {
    checkOptions("reload", options, known.READ);
    return this.#inTurn(async () => {
      const layout = await this.#home.layout(options);
      const read = await this.#home.bucket.get(this.#key, options);
      this.#show(read.context, latestFirst(read), layout);
      this.#detached.forgive();
    });
  }

  /** Deletes the document, with any concurrent edits. `value` is then empty, and a save creates the key again. */
  async delete(options: WriteOptions = {}): Promise<void> {
    checkOptions("a document's delete", options, known.WRITE);
    return this.#inTurn(async () => {
      if (!this.exists) await this.#confirm(options);
      const layout = await this.#home.layout(options);
      const deleted = await this.#home.bucket.delete(this.#key, { ...options, context: this.#base.context });
      this.warnings = deleted.warnings;
      try {
        this.#show(deleted.context, [], layout);
      } catch {
        // The delete has succeeded, although the codec takes no empty document.
        this.#goOnFrom(new Base(deleted.context, []));
      }
    });
  }

  /** All that `Bucket.restore` needs to go on after a restart, with unsaved changes and a save whose outcome is unknown. */
  dump(): string {
    const { context, documents, seen } = this.#base;
    const edited = encodeText(this.#home.codec, this.#value);
    this.#detached.check(this.#value);
    if (this.#suspect !== undefined && undoesMerge(this.#suspect, seen, edited, AUTO)) throw staleValue();
    const state = { key: this.#key, context, documents, seen, edited, pending: this.#pending };
    return encodeDump(this.#home.bucket.name, state);
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => undefined);
    return done;
  }

  async #saveAndShow(options: WriteOptions, settles: boolean, isConditional: boolean): Promise<void> {
    const edited = encodeText(this.#home.codec, this.#value);
    if (!settles) this.#detached.check(this.#value);
    const identities = this.#identities();
    const suspect = settles ? undefined : this.#suspect;
    const layout = await this.#home.layout(options);
    if (suspect !== undefined && undoesMerge(suspect, this.#base.seen, edited, layout)) throw staleValue();
    const splitter = new Splitter();
    const save = await this.#prepare(edited, layout, options, settles, identities, splitter);
    const applied = await this.#send(isConditional ? { ...save, isConditional } : save, options, false);
    this.#unread = this.#suspect = undefined;
    this.#shown = { seen: edited, identities };
    // The save is stored, so what follows must not fail it.
    await this.#onSaved(save, applied, layout, options, splitter).catch((error: unknown) => {
      this.warnings = [...this.warnings, `the merged document could not be read: ${String(error)}`];
    });
    if (this.#base.seen !== edited) this.#unread = edited;
  }

  /** The save of a value. A pending save of another value is completed first. */
  async #prepare(
    edited: string,
    layout: Layout,
    options: WriteOptions,
    settles: boolean,
    identities?: Identities,
    splitter?: Splitter,
  ): Promise<Save> {
    this.warnings = [];
    if (settles || this.#pending?.edited !== edited) await this.#confirm(options);
    if (this.#pending) return this.#pending;
    const { context, documents, seen } = this.#base;
    const base = new Base(context, settles ? documents : documents.slice(0, 1), seen);
    const shown = this.#shown.seen === seen && !settles ? this.#shown.identities : undefined;
    return base.save(edited, this.#home.codec, layout, [shown, identities], splitter);
  }

  async #onSaved(
    save: Save,
    applied: Applied<string>,
    layout: Layout,
    options: WriteOptions,
    splitter: Splitter,
  ): Promise<void> {
    const { context, view, siblings } = applied;
    const isUnchanged = (written?: Saved["written"]) =>
      snapshotOf(this.#home.codec, this.#value, written) === save.edited;
    const written: Saved["written"] = new Map();
    try {
      // Without a schema, reading the document back would only give the same value.
      const isKnown = view === save.to && !mayFillIn(this.#home.codec) && !this.#holdsCopies;
      if (view === undefined || isKnown) this.#goOnFrom(new Base(context, [save.to], save.edited));
      else if (isUnchanged(written)) this.#show(context, [view], layout, { save, splitter, written });
    } finally {
      await this.#confirm(options);
    }
    if (!siblings) return;
    const read = await this.#home.bucket.get(this.#key, {
      timeoutMs: options.timeoutMs,
      signal: options.signal,
      quorum: options.quorum,
    });
    if (read.kind === "siblings" && isUnchanged()) this.#show(read.context, latestFirst(read), layout);
  }

  /** Repeats the pending save, for the context of its own document, which later changes have started from. */
  async #confirm(options: WriteOptions): Promise<void> {
    if (this.#pending) await this.#sendAsOwn(this.#pending, options);
  }

  async #sendAsOwn(save: Save, options: WriteOptions): Promise<void> {
    const { context } = await this.#send(save, options, true);
    this.#goOnFrom(new Base(context, [save.to], save.edited));
  }

  #send(first: Save, options: WriteOptions, omitValue: boolean): Promise<Applied<string>> {
    return sendSave(first, async (operation, save) => {
      const { context, requestId } = save;
      const earlier = this.#pending;
      this.#pending = save;
      try {
        const applied = await this.#home.bucket.apply(this.#key, operation, {
          ...options,
          context,
          requestId,
          omitValue,
          applyIf: save.isConditional ? "unchanged" : undefined,
        });
        this.warnings = [...new Set([...this.warnings, ...(applied.warnings ?? [])])];
        return applied;
      } catch (error) {
        // While an earlier attempt may be stored, a new save could make the same changes a second time.
        if (error instanceof RefusedError) this.#pending = FINAL_REFUSALS.has(error.reason) ? undefined : earlier;
        if (error instanceof UnavailableError) this.#pending = earlier;
        throw error;
      }
    });
  }

  #show(context: Context, documents: string[], layout: Layout, saved?: Saved): void {
    const { codec } = this.#home;
    const decode = () => decodeText(codec, documents[0] ?? "{}");
    const [shown, siblings] = [decode(), this.#siblingsOf(documents)];
    // A codec may put the same default objects into every value that it decodes, or even return the same value.
    const empty = this.#tryDecode("{}");
    const others = () => (mayFillIn(codec) ? [empty, this.#decodeBase(documents[0], saved)] : []);
    const root = this.#holdsCopies || this.#value === empty ? undefined : this.#value;
    const merge = new InPlaceMerge(root, others, saved !== undefined && saved.save.to === documents[0]);
    let value = merge.merge(shown, layout) as T;
    // An instance may write what the merge has changed elsewhere, through a private field.
    const written = value === root && !merge.hasKeptInstance ? saved?.written : undefined;
    const kept = new Map([...(written ?? [])].filter(([name]) => merge.keptFields.has(name)));
    let seen = (merge.isChanged ? undefined : saved?.save.edited) ?? snapshotOf(codec, value, kept);
    if (merge.hasKeptInstance && !isEquivalent(seen.trim(), snapshotOf(codec, shown).trim())) {
      value = decode();
      seen = snapshotOf(codec, value);
    }
    this.#goOnFrom(new Base(context, documents, seen));
    this.#value = value;
    this.#detached.watch(merge.detached);
    this.#unread = this.#suspect = undefined;
    this.siblings = siblings;
    this.#shown = { seen, identities: this.#identities() };
  }

  /** None if the codec hides nothing, because no wrong pairing of items then loses anything. */
  #identities(): Identities | undefined {
    const { documents, seen } = this.#base;
    const isNeeded = isJsonCodec(this.#home.codec) && !this.#holdsCopies && seen !== documents[0];
    return isNeeded ? identitiesOf(this.#value) : undefined;
  }

  /** Decodes the document that `value` was made from again, or at least the parts that a merge of `merged` may change. */
  #decodeBase(merged: string | undefined, saved: Saved | undefined): T | undefined {
    const stored = this.#base.documents[0] ?? "{}";
    if (!saved || !isJsonCodec(this.#home.codec)) return this.#tryDecode(stored);
    const outline = changedPartsOf(stored.trim(), [saved.save.to.trim(), merged?.trim()], saved.splitter);
    return this.#tryDecode(outline) ?? this.#tryDecode(stored);
  }

  #tryDecode(document: string): T | undefined {
    try {
      return decodeText(this.#home.codec, document);
    } catch {
      return undefined;
    }
  }

  #siblingsOf(documents: string[]): T[] {
    return documents.length > 1 ? documents.map((document) => decodeText(this.#home.codec, document)) : [];
  }

  #goOnFrom(base: Base): void {
    this.#base = base;
    this.#pending = undefined;
    this.siblings = [];
  }
}

/** The condition is for one save, and the other options are for all requests of the call. */
function splitCondition(call: string, options: SaveOptions): [WriteOptions, isConditional: boolean] {
  checkOptions(call, options, known.SAVE);
  // The `signal` of an `AbortController` is inherited, so it is not among the rest.
  const { onlyIf, signal, ...rest } = options;
  if (onlyIf && onlyIf !== "unchanged") throw new TypeError(`onlyIf of ${call} must be unchanged, not ${onlyIf}`);
  return [{ ...rest, signal }, Boolean(onlyIf)];
}

function staleValue(): RefusedError {
  const problem = "`value` was assigned without being read since the last save, and lacks another writer's edit";
  const message = `${problem}; call \`reload\` and start from \`value\` again, or save copies only with \`saveCopy\``;
  return new RefusedError({ reason: "STALE_VALUE", message });
}

function latestFirst(read: Read<string>): string[] {
  return versionsOf(read)
    .sort((one, other) => other.writtenAt.getTime() - one.writtenAt.getTime())
    .map(({ value }) => value);
}
