// Turns away an edit that would make its document too large to store, before anybody else sees it.
//
// Later edits build on an accepted one, so one that can never be stored would hold up those of everybody.
//
// Invariant: only the editor who made the edit is paused, and keeps it.

import { type Connection, IncomingMessage, MessageType } from "@hocuspocus/server";
import { applyUpdate, Doc, encodeStateAsUpdate } from "yjs";

/** Measuring copies the document, so typing and deleting are exempt. They stay possible in a document that is full. */
const SMALL_EDIT_BYTES_MAX = 16 * 1024;
/** The kinds of sync message that carry edits: all that an editor has when it connects, and each later one. */
const SYNC_STEP_2 = 1;
const SYNC_UPDATE = 2;

interface SizeGuardOptions {
  documentBytesMax: number;
  reconnect(connection: Connection): void;
  onError(error: Error): void;
}

export class SizeGuard {
  readonly #options: SizeGuardOptions;
  readonly #paused = new WeakSet<Connection>();

  constructor(options: SizeGuardOptions) {
    this.#options = options;
  }

  /** Call it before Hocuspocus handles the message. */
  check(connection: Connection, message: Uint8Array): void {
    const edit = editIn(message);
    if (!edit) return;
    if (this.#paused.has(connection)) {
      // This edit may have taken the large one out again. The next connection brings both, and is measured anew.
      this.#options.reconnect(connection);
    } else if (!connection.readOnly && this.#isTooLarge(connection.document, edit)) {
      const { documentBytesMax, onError } = this.#options;
      connection.readOnly = true;
      this.#paused.add(connection);
      connection.sendStateless(JSON.stringify({ error: "too-large", documentBytesMax }));
      onError(new Error(`an edit would make "${connection.document.name}" larger than ${documentBytesMax} bytes`));
    }
  }

  /** A message may also hold what the document has already, and content that was deleted since. Neither counts. */
  #isTooLarge(document: Doc, edit: Uint8Array): boolean {
    if (edit.length <= SMALL_EDIT_BYTES_MAX) return false;
    const copy = new Doc({ gc: document.gc });
    applyUpdate(copy, encodeStateAsUpdate(document));
    let addedBytes = 0;
    copy.on("update", (update: Uint8Array) => (addedBytes += update.length));
    applyUpdate(copy, edit);
    // Yjs reports no update for edits that wait for others.
    if (copy.store.pendingStructs) addedBytes = edit.length;
    return addedBytes > SMALL_EDIT_BYTES_MAX && encodeStateAsUpdate(copy).length > this.#options.documentBytesMax;
  }
}

function editIn(bytes: Uint8Array): Uint8Array | undefined {
  const message = new IncomingMessage(bytes);
  message.readVarString();
  if (![MessageType.Sync, MessageType.SyncReply].includes(message.readVarUint())) return undefined;
  return [SYNC_STEP_2, SYNC_UPDATE].includes(message.readVarUint()) ? message.readVarUint8Array() : undefined;
}
