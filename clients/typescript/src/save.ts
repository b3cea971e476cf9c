// Builds saves: the writes of a bucket that merges edits, which name the document that they started from.
//
// Invariant: a context is sent only with the documents that came with it.

import { randomRequestId } from "./apply.js";
import { type Codec, text } from "./codec.js";
import { Condition, type PutRequest } from "./gen/rejoin/v1/kv_pb.js";
import { align, isSame } from "./round-trip.js";
import { type Context, encodeContext, type Key } from "./values.js";

export interface Save {
  context: Context;
  requestId: Key;
  operation: Uint8Array;
  to: Uint8Array;
  /** The encoding of the value that `to` was made from. */
  edited: Uint8Array;
}

/** What a writer has read or written last: no document, one, or siblings. */
export class Base {
  readonly documents: Uint8Array[];
  /** How the application's copy of the first document encodes, if that is known. */
  readonly seen: Uint8Array | undefined;
  /** That of the save from here, so that repeating it after an unknown outcome counts once. */
  #requestId: Key | undefined;

  constructor(
    readonly context: Context,
    documents: Uint8Array[],
    seen?: Uint8Array,
  ) {
    // Copies, because the codec `bytes` hands the originals to the application.
    this.documents = documents.map((document) => new Uint8Array(document));
    this.seen = seen && new Uint8Array(seen);
  }

  get sizeBytes(): number {
    return this.documents.reduce((sum, { length }) => sum + length, this.seen?.length ?? 0);
  }

  /** Whether a put starts from here, and asks for nothing that only a put does. */
  canSave<T>(put: PutRequest, codec: Codec<T>): boolean {
    return (
      isSame(put.context, encodeContext(this.context)) &&
      put.condition !== Condition.IF_PRESENT &&
      Object.keys(put.metadata).length === 0 &&
      ["", "application/json", codec.contentType].includes(put.contentType)
    );
  }

  save<T>(edited: Uint8Array, codec: Codec<T>): Save {
    const { context, documents } = this;
    const roundTrip = (document: Uint8Array) => codec.encode(codec.decode(document));
    const restored = (document: Uint8Array) => codec.restore?.(document, documents) ?? document;
    let from = text.encode("null");
    let to = edited;
    if (documents.length > 1) {
      const siblings = documents.flatMap((sibling) => [",", restored(roundTrip(sibling))]);
      from = concat("[", ...siblings.slice(1), "]");
      to = restored(edited);
    } else if (documents[0]) {
      [from, to] = align(documents[0], this.seen ?? roundTrip(documents[0]), edited, codec);
    }
    this.#requestId ??= randomRequestId();
    return { context, requestId: this.#requestId, operation: concat('{"from":', from, ',"to":', to, "}"), to, edited };
  }
}

function concat(...parts: (string | Uint8Array)[]): Uint8Array {
  const encoded = parts.map((part) => (typeof part === "string" ? text.encode(part) : part));
  const all = new Uint8Array(encoded.reduce((sum, { length }) => sum + length, 0));
  let offset = 0;
  for (const part of encoded) {
    all.set(part, offset);
    offset += part.length;
  }
  return all;
}
