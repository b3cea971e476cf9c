// The keys of a bucket in byte order with their values, one page at a time.
//
// Invariant: a page is bounded in keys, bytes and requests, and a slow scan never replaces the result of a later one.

import { call } from "./api.js";

/** @typedef {{ value: string, content_type: string, metadata: Record<string, string>, expires_at_ms?: string }} Value */
/** @typedef {{ key: string, values: Value[], error?: string }} ScanItem */

const PAGE_KEYS = 50;
/** Values are read whole for their previews, so a page of large ones ends early. Counted in base64. */
const PAGE_BYTES = 4 * 2 ** 20;
/** A node may answer with few keys or none while it skips deleted ones. */
const REQUESTS_MAX = 20;

export class KeyPages {
  /** @type {ScanItem[] | undefined} Undefined until the page has been read. */
  items;
  /** @type {unknown} Why the last read failed. */
  problem;
  #bucket;
  #signal;
  #range = { prefix: "", descending: false };
  /** The token of each page up to the current one. */
  #tokens = [""];
  #nextToken = "";
  #reads = 0;

  /**
   * @param {string} bucket
   * @param {AbortSignal} signal
   */
  constructor(bucket, signal) {
    this.#bucket = bucket;
    this.#signal = signal;
  }

  get hasPrevious() {
    return this.#tokens.length > 1;
  }

  get hasNext() {
    return this.#nextToken !== "";
  }

  /** @param {{ prefix: string, descending: boolean }} range The prefix is base64. */
  restart(range) {
    this.#range = range;
    return this.#turnTo([""]);
  }

  next() {
    return this.hasNext ? this.#turnTo([...this.#tokens, this.#nextToken]) : this.read();
  }

  previous() {
    return this.hasPrevious ? this.#turnTo(this.#tokens.slice(0, -1)) : this.read();
  }

  /**
   * Whether a change of this key can alter the current page.
   *
   * @param {string} key
   */
  mayShow(key) {
    const bytes = atob(key);
    if (!bytes.startsWith(atob(this.#range.prefix))) return false;
    const last = this.items?.at(-1);
    if (!last || !this.hasNext) return true;
    return this.#range.descending ? bytes >= atob(last.key) : bytes <= atob(last.key);
  }

  /** Reads the current page again. */
  async read() {
    const read = ++this.#reads;
    const page = await this.#scan().catch((problem) => ({ items: [], token: "", problem }));
    if (read !== this.#reads) return;
    this.items = page.items;
    this.problem = page.problem;
    this.#nextToken = page.token;
  }

  /** @param {string[]} tokens */
  #turnTo(tokens) {
    this.#tokens = tokens;
    this.#nextToken = "";
    return this.read();
  }

  async #scan() {
    const range = { bucket: this.#bucket, allow_failed_views: true, ...this.#range };
    /** @type {ScanItem[]} */
    const items = [];
    let token = this.#tokens.at(-1) ?? "";
    for (let requests = 0; requests < REQUESTS_MAX; requests++) {
      const request = { ...range, page_token: token, page_size: PAGE_KEYS - items.length };
      const page = await call("Kv/Scan", request, { signal: this.#signal });
      items.push(...page.items);
      token = page.next_page_token;
      const bytes = items.flatMap(({ values }) => values).reduce((sum, { value }) => sum + value.length, 0);
      if (!token || items.length >= PAGE_KEYS || bytes >= PAGE_BYTES) break;
    }
    return { items, token, problem: undefined };
  }
}
