// A Hocuspocus extension that keeps documents in a Rejoin bucket of the type `yjs`, shared by any number of servers.
//
// Connects the hooks to a reader and a writer. The nodes merge, so there is no context, lock or leader here.
//
// Invariant: an accepted edit is put until a node acknowledges it, or the shutdown fails with its document's name.

import type { Duplex } from "node:stream";
import type {
  afterLoadDocumentPayload,
  beforeHandleMessagePayload,
  Connection,
  connectedPayload,
  Extension,
  onConnectPayload,
  onLoadDocumentPayload,
  onUpgradePayload,
} from "@hocuspocus/server";
import type { Bucket } from "rejoin-client";
import { DocumentReader } from "./reader.ts";
import { SizeGuard } from "./size-guard.ts";
import { UpdateWriter } from "./writer.ts";

/** The WebSocket close code "service restart". The provider connects again. */
const RECONNECT = 1012;
/** Only `onUpgrade` gets a socket. Later hooks find it by this header, which it adds to the request. */
const SOCKET_HEADER = "x-rejoin-socket";

export interface RejoinOptions {
  /** `client.bucket(name, bytes)`. Close the client after the server is destroyed. */
  bucket: Bucket<Uint8Array>;
  /** A large edit may not grow a document beyond this. Keep it below the bucket's largest value. Default: 1,000,000. */
  documentBytesMax?: number;
  /** Editors are read-only while this much waits to be stored. Default: 64 MiB. */
  unsavedBytesMax?: number;
  /** How long a shutdown tries to store the rest. Default: 20 seconds. */
  shutdownMs?: number;
  /** How soon after its last change a document is read once more. Default: 1 second. */
  rereadMs?: number;
  /** Gets the failures that are retried, the edits that are too large, and the nodes' warnings. Default: prints them. */
  onError?: (error: Error) => void;
}

export class Rejoin implements Extension {
  /** Before other extensions, so that their `onLoadDocument` sees the stored document, and what it adds is stored. */
  readonly priority = 1000;
  readonly #reader: DocumentReader;
  readonly #writer: UpdateWriter;
  readonly #sizeGuard: SizeGuard;
  readonly #shutdownMs: number;
  /** The connections that this extension has made read-only. */
  readonly #paused = new Set<Connection>();
  /** The open sockets by their header, with the documents that each has asked for and not got yet. */
  readonly #sockets = new Map<string | null, { socket: Duplex; opening: Set<string> }>();

  constructor({
    bucket,
    documentBytesMax = 1_000_000,
    unsavedBytesMax = 64 * 2 ** 20,
    shutdownMs = 20_000,
    rereadMs = 1_000,
    onError = (error) => console.error(`[rejoin] ${error.message}`),
  }: RejoinOptions) {
    this.#reader = new DocumentReader({ bucket, rereadMs, onError });
    this.#writer = new UpdateWriter({
      bucket,
      batchBytesMax: documentBytesMax,
      unsavedBytesMax,
      onError,
      onStored: () => this.#resumeEditors(),
    });
    this.#sizeGuard = new SizeGuard({ documentBytesMax, reconnect, onError });
    this.#shutdownMs = shutdownMs;
  }

  async onUpgrade({ request, socket }: onUpgradePayload): Promise<void> {
    if (socket.destroyed) return;
    const id = crypto.randomUUID();
    request.headers[SOCKET_HEADER] = id;
    this.#sockets.set(id, { socket, opening: new Set() });
    socket.once("close", () => this.#sockets.delete(id));
  }

  async onConnect({ requestHeaders, documentName }: onConnectPayload): Promise<void> {
    this.#sockets.get(requestHeaders.get(SOCKET_HEADER))?.opening.add(documentName);
  }

  async connected({ requestHeaders, documentName }: connectedPayload): Promise<void> {
    this.#sockets.get(requestHeaders.get(SOCKET_HEADER))?.opening.delete(documentName);
  }

  /** Fails if the cluster cannot be read, because an empty document would look like a new one. */
  async onLoadDocument({ document, documentName }: onLoadDocumentPayload): Promise<void> {
    try {
      await this.#reader.load(documentName, document);
    } catch (error) {
      // Hocuspocus would tell the editors that their login has failed. After a lost connection they try again instead.
      for (const { socket, opening } of this.#sockets.values()) if (opening.has(documentName)) socket.destroy();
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
  async beforeHandleMessage({ connection, documentName, update }: beforeHandleMessagePayload): Promise<void> {
    this.#sizeGuard.check(connection, update);
    if (connection.readOnly || this.#writer.accepts(documentName)) return;
    connection.readOnly = true;
    this.#paused.add(connection);
    connection.onClose(() => this.#paused.delete(connection));
  }

  async onDestroy(): Promise<void> {
    this.#reader.stop();
    await this.#writer.flushAndStop(this.#shutdownMs);
  }

  #resumeEditors(): void {
    for (const connection of this.#paused) {
      if (!this.#writer.accepts(connection.document.name)) continue;
      this.#paused.delete(connection);
      reconnect(connection);
    }
  }
}

/** An editor sends the edits that were turned away only when it connects again. */
function reconnect(connection: Connection): void {
  connection.webSocket.close(RECONNECT);
}
