// Builds saves: the writes of a bucket that merges edits, which name the document that they started from.
//
// Invariant: a context is sent only with the documents that came with it, and those go as they are stored.

import { automaticId } from "./automatic-ids.ts";
import { type Codec, decodeText, encodeText, isJsonCodec, mayFillIn, mayLeaveOut, snapshotOf } from "./codec.ts";
import { findDefaults } from "./defaults.ts";
import { RefusedError } from "./errors.ts";
import { Condition, type PutRequest } from "./gen/rejoin/v1/kv_pb.js";
import type { Layout } from "./layout.ts";
import { movesIn } from "./moves.ts";
import { Digits, hasLongInteger, restoreLong } from "./numbers.ts";
import { omissionsIn } from "./omissions.ts";
import { Splitter } from "./parts.ts";
import { patch, type Place } from "./patch.ts";
import { type Doubts, readBack } from "./read-back.ts";
import { type Context, contextOf } from "./values.ts";

/** A node gives these only if it has no receipt for the save. Other refusals say nothing about an earlier attempt. */
export const FINAL_REFUSALS: ReadonlySet<string | undefined> = new Set([
  "BAD_CONTEXT",
  "BASE_REQUIRED",
  "CONDITION_FAILED",
  "DOCUMENT_GONE",
  "KEY_FULL",
  "OPERATION_REFUSED",
  "REFUSED_BY_VALIDATOR",
  "TYPE_FAILED",
  "VALIDATOR_FAILED",
  "WRITE_CONFLICT",
]);

export interface Save {
  context: Context;
  requestId: string;
  from: string;
  to: string;
  /** The encoding of the value that `to` was made from. */
  edited: string;
  /** `from` is no stored document, but the codec's defaults, or `{}`. */
  isFromDefaults: boolean;
  /** The parts of `to` that the codec has filled in, as JSON. */
  defaults?: string | undefined;
  /** It is stored only if the key is unchanged. Every repeat keeps that condition. */
  isConditional?: boolean;
}

/** What a writer has read or written last: no document, one, or siblings. */
export class Base {
  readonly context: Context;
  readonly documents: string[];
  /** How the application's copy of the first document, or of `{}`, encoded when it was shown, if that is known. */
  readonly seen: string | undefined;
  /** That of the save from here, so that repeating it after an unknown outcome counts once. */
  #requestId: string | undefined;
  /** Kept for such a repeat too, because a codec's defaults may differ each time. */
  #defaults: string | undefined;

  constructor(context: Context, documents: string[], seen?: string) {
    this.context = context;
    this.documents = documents;
    this.seen = seen;
  }

  get sizeBytes(): number {
    return this.documents.reduce((sum, { length }) => sum + length, this.seen?.length ?? 0);
  }

  /** Whether a put starts from here, and asks for nothing that only a put does. */
  canSave<T>(put: PutRequest, codec: Codec<T>): boolean {
    return (
      contextOf(put.context) === this.context &&
      put.condition !== Condition.IF_PRESENT &&
      Object.keys(put.metadata).length === 0 &&
      ["", "application/json", codec.contentType].includes(put.contentType)
    );
  }

  save<T>(
    edited: string,
    codec: Codec<T>,
    layout: Layout,
    identities: Place["identities"] = [],
    splitter = new Splitter(),
  ): Save {
    const save = this.#change(edited, codec, { layout, identities, splitter });
    if (!mayFillIn(codec) || !(isJsonCodec(codec) || isJson(save.to))) return save;
    const start = (this.documents[0] ?? (save.from === "{}" ? "null" : save.from)).trim();
    const defaults = findDefaults(start, save.to.trim(), layout, splitter, (json) => roundTrip(json, codec));
    return { ...save, defaults };
  }

  #change<T>(edited: string, codec: Codec<T>, root: Pick<Place, "layout" | "identities" | "splitter">): Save {
    const { context, documents } = this;
    const digits = isJsonCodec(codec) ? new Digits(documents) : undefined;
    const keepDigits = (json: string) => (digits ? restoreLong(json, documents, digits) : json);
    this.#requestId ??= automaticId();
    const save = { context, requestId: this.#requestId, edited, isFromDefaults: false };
    const [stored, ...others] = documents;
    const show = (document: string) => roundTrip(document, codec);
    const mayOmit = mayLeaveOut(codec) ? omissionsIn(edited.trim(), root.splitter, show) : undefined;
    const withChanges = (start: string, seen: string): string => {
      if (seen === start && others.length === 0 && !mayOmit && !(digits && hasLongInteger(edited))) return edited;
      // It is for the node to refuse what is not JSON.
      if (!digits && ![...new Set([start, seen, edited])].every(isJson)) return edited;
      const rivals = others.map((other) => ({ stored: other.trim(), seen: show(other).trim() }));
      const shown = { stored: start.trim(), seen: seen.trim() };
      const findMoved = movesIn({ ...shown, identities: root.identities[0] }, root.layout, root.splitter);
      const write = (doubts: Doubts) =>
        patch(shown, edited.trim(), { ...root, path: [], rivals, keepDigits, doubts, mayOmit, findMoved }) ?? start;
      return readBack(write, edited, show);
    };
    if (stored === undefined) {
      this.#defaults ??= this.seen ?? defaultsOf(codec);
      // Without `from`, the save could not merge with that of another creator.
      const from = this.#defaults ?? "{}";
      return { ...save, isFromDefaults: true, from, to: keepDigits(from === "{}" ? edited : withChanges(from, from)) };
    }
    const from = others.length > 0 ? `[${documents.join()}]` : stored;
    return { ...save, from, to: withChanges(stored, this.seen ?? show(stored)) };
  }
}

/** Sends a save. A node of 0.5.0 does not know `defaults`, and takes those in `from` for a document that is gone. */
export async function sendSave<Reply>(
  save: Save,
  send: (operation: string, save: Save) => Promise<Reply>,
): Promise<Reply> {
  try {
    const defaults = save.defaults ? `,"defaults":${save.defaults}` : "";
    return await send(`{"from":${save.from},"to":${save.to}${defaults}}`, save);
  } catch (error) {
    const reason = error instanceof RefusedError ? error.reason : undefined;
    if (save.defaults && reason === "OPERATION_REFUSED") return sendSave({ ...save, defaults: undefined }, send);
    if (!(save.isFromDefaults && reason === "DOCUMENT_GONE")) throw error;
    // The id is derived, so that a session's repeat after an unknown outcome arrives at the same one.
    return sendSave({ ...save, from: "null", isFromDefaults: false, requestId: `${save.requestId}+` }, send);
  }
}

export function roundTrip<T>(document: string, codec: Codec<T>): string {
  return snapshotOf(codec, decodeText(codec, document));
}

function defaultsOf<T>(codec: Codec<T>): string | undefined {
  try {
    return encodeText(codec, decodeText(codec, "{}"));
  } catch {
    return undefined;
  }
}

function isJson(document: string): boolean {
  try {
    JSON.parse(document);
    return true;
  } catch {
    return false;
  }
}
