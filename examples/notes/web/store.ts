// The notes of this device, in IndexedDB. All its tabs share them.
//
// Invariant: a stored document is never overwritten, only merged with another, in one transaction. So no tab and no
// download can lose an edit, and the document contains everything that its context covers.

import type { Context } from "rejoin-client";
import type { Merge } from "./resolver.ts";

const NOTES = "notes";

export interface StoredNote {
  id: string;
  document: Uint8Array;
  /** Of the last download. */
  context: Context;
  /** Counts the edits on this device. The cluster has the first `editsUploaded` of them. */
  edits: number;
  editsUploaded: number;
}

/** Fires `change` after any tab has changed a note. */
export class Store extends EventTarget {
  readonly #database: IDBDatabase;
  readonly #merge: Merge;
  readonly #tabs = new BroadcastChannel(NOTES);

  private constructor(database: IDBDatabase, merge: Merge) {
    super();
    this.#database = database;
    this.#merge = merge;
    this.#tabs.onmessage = () => this.dispatchEvent(new Event("change"));
  }

  static async open(merge: Merge): Promise<Store> {
    const request = indexedDB.open(NOTES);
    request.onupgradeneeded = () => request.result.createObjectStore(NOTES, { keyPath: "id" });
    return new Store(await resultOf(request), merge);
  }

  all(): Promise<StoredNote[]> {
    return resultOf(this.#database.transaction(NOTES).objectStore(NOTES).getAll());
  }

  get(id: string): Promise<StoredNote | undefined> {
    return resultOf(this.#database.transaction(NOTES).objectStore(NOTES).get(id));
  }

  addEdit(id: string, document: Uint8Array): Promise<void> {
    return this.#update(id, [document], ({ edits }) => ({ edits: edits + 1 }));
  }

  /** Siblings need no case of their own: they are merged like everything else. */
  addDownload(id: string, documents: Uint8Array[], context: Context): Promise<void> {
    return this.#update(id, documents, () => ({ context }));
  }

  markUploaded({ id, edits }: StoredNote): Promise<void> {
    return this.#update(id, [], ({ editsUploaded }) => ({ editsUploaded: Math.max(edits, editsUploaded) }));
  }

  async #update(id: string, added: Uint8Array[], change: (note: Omit<StoredNote, "document">) => Partial<StoredNote>) {
    const transaction = this.#database.transaction(NOTES, "readwrite");
    const notes = transaction.objectStore(NOTES);
    const old: StoredNote | undefined = await resultOf(notes.get(id));
    const note = old ?? { id, context: "", edits: 0, editsUploaded: 0 };
    notes.put({ ...note, ...change(note), document: this.#merge(id, old ? [old.document, ...added] : added) });
    await new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(transaction.error);
    });
    this.#tabs.postMessage(id);
    this.dispatchEvent(new Event("change"));
  }
}

export function isUploaded({ edits, editsUploaded }: StoredNote): boolean {
  return edits === editsUploaded;
}

function resultOf<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}
