// Makes request ids for the operations and saves that have none, and tells a repeat with one from a first attempt.
//
// Invariant: an id counts as new only if this process has made it, and has not left a write with it in doubt.

import { bytesToHex } from "@noble/hashes/utils.js";

/** With it, a first attempt needs no majority. */
const PREFIX = "auto:";
/** Beyond this, every id that has been made so far counts as one in doubt. */
const DOUBTED_MAX = 4096;

const text = new TextDecoder();
const doubted = new Set<string>();
/** Part of each id that is made here. It is drawn late, because some platforms have no randomness while a module loads. */
let maker: string | undefined;

/** Text, so that it can travel in JSON or as an `Idempotency-Key`. */
export function automaticId(): string {
  maker ??= randomHex();
  return `${PREFIX}${Date.now()}:${randomHex()}${maker}`;
}

/** Whether an earlier write with this id may be stored. False for an id that an application has chosen. */
export function isRepeat(requestId: Uint8Array): boolean {
  const id = text.decode(requestId);
  return id.startsWith(PREFIX) && (!isOwn(id) || doubted.has(id));
}

export function doubt(requestId: Uint8Array): void {
  const id = text.decode(requestId);
  if (isOwn(id)) doubted.add(id);
  if (doubted.size > DOUBTED_MAX) {
    maker = undefined;
    doubted.clear();
  }
}

function isOwn(id: string): boolean {
  return maker !== undefined && id.includes(maker);
}

function randomHex(): string {
  return bytesToHex(crypto.getRandomValues(new Uint8Array(8)));
}
