// `rejoin-client/device`: one user's collection in a browser, as a copy and a queue of saves in IndexedDB.
//
// It merges nothing; the cluster does. docs/devices.md has the rules.
//
// Invariant: opening, reading and editing never wait for the network.

import { check, checkFunction, checkId, checkOptions, encode, type Options } from "./arguments.ts";
import { DeviceError } from "./errors.ts";
import { type Edit, enqueue, revert, shownText } from "./queue.ts";
import { Scheduler } from "./scheduler.ts";
import { Server } from "./server.ts";
import { Store } from "./store.ts";
import { type Item, type Status, View } from "./view.ts";

export { DeviceError, type Item, type Options, type Status };

export type Refused<T> = { number: number; id: string; from: T | null; to: T | null; reason: string; message: string };

/** An edit resolves once it is on this device's disk, and is sent when the network allows. */
export interface Collection<T> {
  get(id: string): Promise<Item<T> | undefined>;
  /** In the order of the ids. */
  list(): Promise<Item<T>[]>;
  /** Calls the listener now, and on each change. Returns a function that stops that. */
  subscribe(listener: (items: Item<T>[], status: Status) => void): () => void;
  /** Fails with `EXISTS` if the copy has the id. */
  create(id: string, value: T): Promise<void>;
  /** Runs `change`, which must be synchronous, on the latest copy. Fails with `NO_SUCH_KEY` if there is none. */
  update(id: string, change: (draft: T) => void): Promise<void>;
  delete(id: string): Promise<void>;
  /** Resolves when all earlier edits are stored or refused, and the copy has caught up. Otherwise it rejects. */
  sync(): Promise<void>;
  /** The edits that were refused and not yet dismissed, oldest first. */
  refused(): Promise<Refused<T>[]>;
  dismiss(number: number): Promise<void>;
  /** Moves a document's unsent edits to `refused()`. An edit that was sent, and has had no answer, stays. */
  revert(id: string): Promise<void>;
  /** Unsent edits stay on the device. */
  close(): void;
  /** Removes the copy, with its unsent and refused edits, and closes the collection in all tabs. */
  erase(): Promise<void>;
}

export async function openCollection<T extends object = Record<string, unknown>>(
  options: Options,
): Promise<Collection<T>> {
  const address = checkOptions(options);
  if (!globalThis.navigator?.locks) {
    throw new DeviceError("UNSUPPORTED", "this must be a page from HTTPS or localhost");
  }
  const name = `rejoin ${JSON.stringify([address.user, address.bucket, address.collection])}`;
  const store = await Store.open(name);
  const view = new View<T>();
  const lifetime = new AbortController();
  const { signal } = lifetime;
  const end = (error: DeviceError) => {
    lifetime.abort(error);
    store.close();
    view.close(error.reason === "ERASED" ? error : undefined);
  };
  const endErased = () => end(new DeviceError("ERASED", "the collection was erased"));
  const close = () => end(new DeviceError("CLOSED", "the collection is closed"));
  const observer = {
    onOutcome: (error?: DeviceError) => view.setError(error),
    // An exception of the application must not fail the exchange.
    onWarning: (id: string, text: string) => queueMicrotask(() => options.onWarning?.(id, text)),
  };
  const scheduler = new Scheduler(name, store, new Server(address, signal), observer, signal);
  store.onErased = endErased;
  store.onChange = (ids, isOwn) => {
    if (isOwn) scheduler.announceWrite();
    view.update(store, ids);
  };
  await store.refresh().catch((error) => {
    close();
    throw error;
  });

  /** `decide` gets the shown text, and returns the next one. */
  async function edit(id: string, kind: Edit["kind"], decide: (shown: string | null) => string | null): Promise<void> {
    signal.throwIfAborted();
    checkId(address.collection, id);
    await store.write("strict", () => {
      const entry = store.entry(id);
      const shown = shownText(entry);
      const to = decide(shown);
      return to === shown ? undefined : { entries: [enqueue(entry, kind, to)] };
    });
    scheduler.start();
  }

  return {
    async get(id) {
      signal.throwIfAborted();
      checkId(address.collection, id);
      await store.refresh();
      return view.get(id);
    },
    async list() {
      signal.throwIfAborted();
      await store.refresh();
      return view.list();
    },
    subscribe(listener) {
      signal.throwIfAborted();
      checkFunction(listener, "listener");
      return view.subscribe(listener);
    },
    async create(id, value) {
      const text = encode(value);
      await edit(id, "create", (shown) => {
        if (shown !== null) throw new DeviceError("EXISTS", `"${id}" exists already`);
        return text;
      });
    },
    async update(id, change) {
      checkFunction(change, "change");
      await edit(id, "update", (shown) => {
        if (shown === null) throw new DeviceError("NO_SUCH_KEY", `this device has no document "${id}"`);
        const draft: T = JSON.parse(shown);
        const before = JSON.stringify(draft);
        const returned: unknown = change(draft);
        check(!(returned instanceof Promise), "change", "synchronous");
        const text = encode(draft, shown);
        if (JSON.stringify(draft) !== before) return text;
        const isCopy = returned instanceof Object && Object.keys(draft).every((field) => field in returned);
        check(!isCopy || JSON.stringify(returned) === before, "change", "a function that changes its draft");
        return shown;
      });
    },
    delete: (id) => edit(id, "delete", () => null),
    async sync() {
      signal.throwIfAborted();
      await scheduler.sync();
    },
    async refused() {
      signal.throwIfAborted();
      const parse = (text: string | null): T | null => (text === null ? null : JSON.parse(text));
      return (await store.refusals()).map((refusal) => ({
        ...refusal,
        from: parse(refusal.from),
        to: parse(refusal.to),
      }));
    },
    async dismiss(number) {
      signal.throwIfAborted();
      check(Number.isInteger(number), "number", "the number of a refused edit");
      await store.write("strict", () => ({ dismissed: number }));
    },
    async revert(id) {
      signal.throwIfAborted();
      checkId(address.collection, id);
      await store.write("strict", () => {
        const [entry, refusals] = revert(store.entry(id));
        return refusals.length > 0 ? { entries: [entry], refusals } : undefined;
      });
      scheduler.start();
    },
    close,
    async erase() {
      endErased();
      await Store.erase(name);
    },
  };
}
