// One collection's database, and a mirror of it in this tab's memory.
//
// Each write appends the ids that it has changed to a short log. Each transaction first reads what is new there, so a tab
// reads only what other tabs have changed, and misses nothing if one of them dies before it can say so.
//
// Invariant: while the function of a transaction runs, the mirror equals the database.

import { DeviceError } from "./errors.ts";
import type { Entry, Refusal } from "./queue.ts";
import { withTimeout } from "./time.ts";

const STORES = ["entries", "refusals", "feed", "log"];
/** A tab that has missed more writes than this reads everything again. */
const LOG_LENGTH = 256;

export interface Feed {
  cursor?: string;
  /** During a reset, the ids that it has yet to deliver. */
  marked?: string[];
}

export interface Write {
  entries?: Entry[];
  refusals?: Refusal[];
  dismissed?: number;
  feed?: Feed;
}

export class Store {
  readonly entries = new Map<string, Entry>();
  /** The ids whose entries are outdated, which includes all that have edits. */
  readonly unsettled = new Set<string>();
  feed: Feed = {};
  refusedCount = 0;
  /** Called with the changed ids, and whether this tab has changed them. */
  onChange: (ids: string[], isOwn: boolean) => void = () => {};
  /** Called when the database is removed, by a tab or by the browser. */
  onErased: () => void = () => {};
  readonly #database: IDBDatabase;
  /** The number of the latest write in the mirror. */
  #seen = 0;

  static async open(name: string): Promise<Store> {
    const request = indexedDB.open(name, 1);
    request.onupgradeneeded = () => {
      request.result.createObjectStore("entries", { keyPath: "id" });
      request.result.createObjectStore("refusals", { keyPath: "number", autoIncrement: true });
      request.result.createObjectStore("feed");
      request.result.createObjectStore("log");
    };
    try {
      return new Store(await unlessBlocked(request));
    } catch (error) {
      request.onsuccess = () => request.result.close();
      throw error;
    }
  }

  static async erase(name: string): Promise<void> {
    await unlessBlocked(indexedDB.deleteDatabase(name));
  }

  private constructor(database: IDBDatabase) {
    this.#database = database;
    database.onversionchange = database.onclose = () => {
      database.close();
      this.onErased();
    };
  }

  entry(id: string): Entry {
    return this.entries.get(id) ?? { id, edits: [] };
  }

  async refresh(): Promise<void> {
    await this.#begin("readonly");
  }

  async refusals(): Promise<(Refusal & { number: number })[]> {
    return result((await this.#begin("readonly")).objectStore("refusals").getAll());
  }

  /** Stores what `decide` returns, all or nothing. A relaxed write may be lost with the power. */
  async write(durability: IDBTransactionDurability, decide: () => Write | undefined): Promise<void> {
    const transaction = await this.#begin("readwrite", durability);
    const write = decide();
    if (!write) return;
    const { entries = [], refusals = [], dismissed, feed = this.feed } = write;
    const number = this.#seen + 1;
    const ids = entries.map(({ id }) => id);
    const store = (name: string) => transaction.objectStore(name);
    for (const entry of entries) {
      if (isEmpty(entry)) store("entries").delete(entry.id);
      else store("entries").put(entry);
    }
    for (const refusal of refusals) store("refusals").add(refusal);
    if (dismissed !== undefined) store("refusals").delete(dismissed);
    const refused = refusals.length > 0 || dismissed !== undefined ? store("refusals").count() : undefined;
    if (write.feed) store("feed").put(feed, 0);
    store("log").put({ number, ids }, number);
    store("log").delete(number - LOG_LENGTH);
    await new Promise((resolve, reject) => {
      transaction.oncomplete = resolve;
      transaction.onabort = () => reject(storageError(transaction.error));
      transaction.commit();
    });
    this.#mirror(number, entries, feed, refused?.result ?? this.refusedCount, true);
  }

  close(): void {
    this.#database.close();
  }

  async #begin(mode: IDBTransactionMode, durability?: IDBTransactionDurability): Promise<IDBTransaction> {
    let transaction: IDBTransaction;
    try {
      transaction = this.#database.transaction(STORES, mode, { durability });
    } catch (error) {
      throw storageError(error);
    }
    const store = (name: string) => transaction.objectStore(name);
    // Another transaction of this tab may advance the mirror before this one starts.
    const news = await result<{ number: number; ids: string[] }[]>(
      store("log").getAll(IDBKeyRange.lowerBound(this.#seen, true)),
    );
    const missed = news.filter(({ number }) => number > this.#seen);
    const last = missed.at(-1);
    if (!last) return transaction;
    const isComplete = this.#seen > 0 && missed[0]?.number === this.#seen + 1;
    const ids = [...(isComplete ? new Set(missed.flatMap(({ ids }) => ids)) : this.entries.keys())];
    const [found, feed = {}, refusedCount] = await Promise.all([
      isComplete
        ? Promise.all(ids.map((id) => result<Entry | undefined>(store("entries").get(id))))
        : result<Entry[]>(store("entries").getAll()),
      result<Feed | undefined>(store("feed").get(0)),
      result(store("refusals").count()),
    ]);
    const entries = new Map<string, Entry>(ids.map((id) => [id, { id, edits: [] }]));
    for (const entry of found) if (entry) entries.set(entry.id, entry);
    this.#mirror(last.number, [...entries.values()], feed, refusedCount, false);
    return transaction;
  }

  #mirror(number: number, entries: Entry[], feed: Feed, refusedCount: number, isOwn: boolean): void {
    if (number > this.#seen) {
      this.#seen = number;
      this.feed = feed;
      this.refusedCount = refusedCount;
      for (const entry of entries) {
        if (isEmpty(entry)) this.entries.delete(entry.id);
        else this.entries.set(entry.id, entry);
        if (entry.isOutdated) this.unsettled.add(entry.id);
        else this.unsettled.delete(entry.id);
      }
    }
    const ids = entries.map(({ id }) => id);
    this.onChange(ids, isOwn);
  }
}

function isEmpty(entry: Entry): boolean {
  return !entry.base && !entry.isOutdated;
}

function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(storageError(request.error));
  });
}

/** A frozen tab can block the removal of a database, and with it every later request to open it. */
function unlessBlocked<T>(request: IDBRequest<T>): Promise<T> {
  return withTimeout(result(request), "another tab blocks it").catch((error) => {
    throw storageError(error);
  });
}

function storageError(cause: unknown): DeviceError {
  return DeviceError.from(cause, "STORAGE_FAILED", "IndexedDB failed");
}
