// One exchange with the cluster: pull, send, and pull again. The scheduler runs it under a lock that all tabs share.
//
// Invariant: the process may die between any two steps. A page is stored with its cursor, and an edit stays in its queue until
// the answer to it is stored.

import { DeviceError } from "./errors.ts";
import { accept, type Entry, isRefusal, type Refusal, refuse } from "./queue.ts";
import type { Page, Server } from "./server.ts";
import type { Store, Write } from "./store.ts";

/** A day less than a bucket keeps a request id. */
const REPEAT_MAX_MS = 29 * 86_400_000;
/** Leaves two of a browser's six HTTP/1.1 connections for waiting requests. */
const PARALLEL_DOCUMENTS = 4;
/** So many failures suggest an outage, and end a step. The documents that have failed go last the next time. */
const FAILURES_MAX = 8;
/** Statuses below 500 that say nothing about an earlier attempt, and that pass by themselves. */
const TRANSIENT_STATUSES = [401, 408, 429];

export class Exchange {
  readonly #store: Store;
  readonly #server: Server;
  readonly #warn: (id: string, text: string) => void;
  readonly #failedAt = new Map<string, number>();

  constructor(store: Store, server: Server, warn: (id: string, text: string) => void) {
    this.#store = store;
    this.#server = server;
    this.#warn = warn;
  }

  /** Throws if a pull fails. Returns the first failure that concerns only one document. */
  async run(): Promise<DeviceError | undefined> {
    await this.#store.refresh();
    await this.#pull();
    const queued = this.#unsettled(({ edits }) => edits.length > 0);
    const failure = await this.#forEach(queued, (id) => this.#sendQueue(id));
    if (queued.length > 0) await this.#pull();
    const outdated = this.#unsettled(({ edits }) => edits.length === 0);
    const getFailure = await this.#forEach(outdated, (id) => this.#get(id));
    return failure ?? getFailure;
  }

  async #pull(): Promise<void> {
    let page = await this.#server.changes(this.#store.feed.cursor).catch((error: DeviceError) => {
      if (error.reason !== "BAD_CURSOR" && error.reason !== "BUCKET_REMOVED") throw error;
      return this.#server.changes(undefined);
    });
    const save = (page: Page) => this.#store.write("relaxed", () => applyPage(this.#store, page));
    // The next page downloads while this one is stored.
    while (!page.caught_up) {
      const next = this.#server.changes(page.cursor);
      next.catch(() => {});
      await save(page);
      page = await next;
    }
    await save(page);
  }

  /** Edits that are made meanwhile wait for the next exchange, so that this one ends. */
  async #sendQueue(id: string): Promise<void> {
    for (let left = this.#store.entry(id).edits.length; left > 0; left--) await this.#sendFirst(id);
  }

  async #sendFirst(id: string): Promise<void> {
    const store = this.#store;
    let begun: Entry | undefined;
    await store.write("strict", () => {
      const entry = store.entry(id);
      const [first] = entry.edits;
      if (!first) return;
      begun = { ...entry, edits: entry.edits.with(0, { firstAttemptAt: Date.now(), ...first, isInDoubt: true }) };
      return first.isInDoubt ? undefined : { entries: [begun] };
    });
    const edit = begun?.edits[0];
    if (!edit) return;
    // Nothing else removes or changes an edit that is in doubt, so it is still the first when its answer arrives.
    const settle = (decide: (entry: Entry) => [Entry, Refusal[]]) =>
      store.write("relaxed", () => {
        const [entry, refusals] = decide(store.entry(id));
        return { entries: [entry], refusals };
      });
    let answer: Awaited<ReturnType<Server["send"]>>;
    try {
      const age = Date.now() - (edit.firstAttemptAt ?? 0);
      if (edit.kind !== "delete" && (age < 0 || age > REPEAT_MAX_MS)) {
        throw new DeviceError("SAVE_FORGOTTEN", "this save had no answer, and is too old to repeat");
      }
      answer = await this.#server.send(id, edit, begun?.base);
    } catch (error) {
      const { reason, message, status = 0 } = error as DeviceError;
      if (isRefusal(reason)) return settle((entry) => refuse(entry, reason, message));
      // This lets `revert` remove an edit that fails every time.
      if (status >= 400 && status < 500 && !TRANSIENT_STATUSES.includes(status)) {
        await settle((entry) => [{ ...entry, edits: entry.edits.with(0, { ...edit, isInDoubt: false }) }, []]);
      }
      throw error;
    }
    await settle((entry) => accept(entry, answer.base, answer.warning));
    if (answer.warning) this.#warn(id, answer.warning);
  }

  async #get(id: string): Promise<void> {
    const base = await this.#server.get(id);
    const store = this.#store;
    await store.write("relaxed", () =>
      store.entry(id).edits.length > 0 ? undefined : { entries: [{ id, base, edits: [] }] },
    );
  }

  #unsettled(filter: (entry: Entry) => boolean): string[] {
    const { unsettled } = this.#store;
    for (const id of this.#failedAt.keys()) if (!unsettled.has(id)) this.#failedAt.delete(id);
    const failedAt = (id: string) => this.#failedAt.get(id) ?? 0;
    return [...unsettled].filter((id) => filter(this.#store.entry(id))).sort((a, b) => failedAt(a) - failedAt(b));
  }

  async #forEach(ids: string[], step: (id: string) => Promise<void>): Promise<DeviceError | undefined> {
    const failures: DeviceError[] = [];
    const remaining = ids.values();
    const work = async () => {
      for (const id of remaining) {
        if (failures.length >= FAILURES_MAX) return;
        await step(id).catch((error: DeviceError) => {
          failures.push(error);
          this.#failedAt.set(id, performance.now());
        });
      }
    };
    await Promise.all(Array.from({ length: PARALLEL_DOCUMENTS }, work));
    return failures[0];
  }
}

function applyPage(store: Store, page: Page): Write | undefined {
  const { changes, cursor, resets, resets_done: resetsDone } = page;
  if (changes.length === 0 && !resets && !resetsDone && cursor === store.feed.cursor) return;
  const marked = new Set(resets ? store.entries.keys() : store.feed.marked);
  const entries: Entry[] = [];
  for (const { id, base, error } of changes) {
    marked.delete(id);
    const entry = store.entry(id);
    if (entry.edits.length > 0) continue;
    entries.push(error ? { ...entry, isOutdated: true } : { id, base, edits: [] });
  }
  if (resetsDone) {
    for (const id of marked) if (!store.unsettled.has(id)) entries.push({ id, edits: [] });
    marked.clear();
  }
  return { entries, feed: { cursor, marked: [...marked] } };
}
