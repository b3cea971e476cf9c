// A Hocuspocus extension that keeps documents in a Rejoin bucket of the type `yjs`, shared by any number of servers.
//
// Connects the hooks to a reader and a writer. The nodes merge, so there is no context, lock or leader here.
//
// Invariant: an accepted edit is put until a node acknowledges it, or the shutdown fails with its document's name.

import type {
  afterLoadDocumentPayload,
  beforeHandleMessagePayload,
  Connection,
  Extension,
  onLoadDocumentPayload,
} from "@hocuspocus/server";
import type { Bucket } from "rejoin-client";
import { DocumentReader } from "./reader.ts";
import { UpdateWriter } from "./writer.ts";

/** The WebSocket close code "service restart". The provider connects again. */
const RECONNECT = 1012;

export interface RejoinOptions {
  /** `client.bucket(name, bytes)`. Close the client after the server is destroyed. */
  bucket: Bucket<Uint8Array>;
  /** Editors are read-only while this much waits to be stored. Default: 64 MiB. */
  unsavedBytesMax?: number;
  /** How long a shutdown tries to store the rest. Default: 20 seconds. */
  shutdownMs?: number;
  /** How soon after its last change a document is read once more. Default: 1 second. */
  rereadMs?: number;
  /** Gets the failures that are retried, and the nodes' warnings. Default: prints them. */
  onError?: (error: Error) => void;
}

export class Rejoin implements Extension {
  /** Before other extensions, so that their `onLoadDocument` sees the stored document, and what it adds is stored. */
  readonly priority = 1000;
  readonly #reader: DocumentReader;
  readonly #writer: UpdateWriter;
  readonly #shutdownMs: number;
  /** The connections that this extension has made read-only. */
  readonly #paused = new Set<Connection>();

  constructor({
    bucket,
    unsavedBytesMax = 64 * 2 ** 20,
    shutdownMs = 20_000,
    rereadMs = 1_000,
    onError = (error) => console.error(`[rejoin] ${error.message}`),
  }: RejoinOptions) {
    this.#reader = new DocumentReader({ bucket, rereadMs, onError });
    this.#writer = new UpdateWriter({ bucket, unsavedBytesMax, onError, onStored: () => this.#resumeEditors() });
    this.#shutdownMs = shutdownMs;
  }

  /** Fails if the cluster cannot be read, because an empty document would look like a new one. */
  async onLoadDocument({ document, documentName }: onLoadDocumentPayload): Promise<void> {
    try {
      await this.#reader.load(documentName, document);
    } catch (error) {
      // Hocuspocus abandons the document, with the timer of its awareness still running.
      document.destroy();
      throw error;
    }
    document.on("update", (update: Uint8Array, origin: unknown) => {
      if (origin !== this.#reader) this.#writer.add(documentName, update);
    });
  }

  async afterLoadDocument({ document, documentName }: afterLoadDocumentPayload): Promise<void> {
    this.#reader.follow(documentName, document);
  }

  /** Hocuspocus tells a read-only editor that its edits are not synced, and the editor keeps them. */
  async beforeHandleMessage({ connection, documentName }: beforeHandleMessagePayload): Promise<void> {
    if (connection.readOnly || this.#writer.accepts(documentName)) return;
    connection.readOnly = true;
    this.#paused.add(connection);
    connection.onClose(() => this.#paused.delete(connection));
  }

  async onDestroy(): Promise<void> {
    this.#reader.stop();
    await this.#writer.flushAndStop(this.#shutdownMs);
  }

  /** An editor sends the edits that were turned away only when it connects again. */
  #resumeEditors(): void {
    for (const connection of this.#paused) {
      if (!this.#writer.accepts(connection.document.name)) continue;
      this.#paused.delete(connection);
      connection.webSocket.close(RECONNECT);
    }
  }
}
