// The text in which an open document outlives its program.
//
// Invariant: a dump is restored only if it is intact, of this format, and of the same bucket.

import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { sha256 } from "@noble/hashes/sha2.js";
import { text } from "./codec.ts";
import { RefusedError } from "./errors.ts";
import type { Save } from "./save.ts";
import type { Context } from "./values.ts";

const FORMAT = 1;
/** The format, the checksum of the rest, and the state as JSON. */
const DUMP = /^rejoin-document (\d+) (\S*) (.*)$/s;

export interface DocumentState {
  key: Uint8Array;
  context: Context;
  documents: string[];
  seen: string | undefined;
  /** The value, with its unsaved changes. */
  edited: string;
  pending: Save | undefined;
}

export function encodeDump(bucket: string, state: DocumentState): string {
  const body = JSON.stringify({ ...state, bucket, key: base64Encode(state.key) });
  return `rejoin-document ${FORMAT} ${checksumOf(body)} ${body}`;
}

export function decodeDump(bucket: string, dump: string): DocumentState {
  const [, format, checksum, body] = (typeof dump === "string" && DUMP.exec(dump.trim())) || [];
  if (body === undefined) throw badDump("this is not the dump of a document; pass the string that `dump` returned");
  if (Number(format) !== FORMAT) {
    throw badDump(`the dump has the format ${format}, and this client reads ${FORMAT}; upgrade the client`);
  }
  if (checksum !== checksumOf(body)) throw badDump("the dump is damaged or cut off; open the document again");
  const state: Omit<DocumentState, "key"> & { bucket: string; key: string } = JSON.parse(body);
  if (state.bucket !== bucket)
    throw badDump(`the dump is of the bucket ${state.bucket}, not ${bucket}; restore it there`);
  return { ...state, key: base64Decode(state.key) };
}

function checksumOf(body: string): string {
  return base64Encode(sha256(text.encode(body)), "url");
}

function badDump(message: string): RefusedError {
  return new RefusedError({ reason: "BAD_DUMP", message });
}
