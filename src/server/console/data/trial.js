// Finds some of a bucket's conflicts, and runs a resolver on them that need not be bound.
//
// Invariant: only reads and dry runs are sent, so the bucket keeps its values, its plugins and its shadow.

import { call, PLUGIN_TIMEOUT_MS } from "./api.js";
import { shownSiblings } from "./siblings.js";

/** @typedef {import("./key-pages.js").Value} Value */
/** @typedef {{ value?: Value, tombstone: boolean }} Sibling */
/**
 * One key, in base64. It has a `result`, or the reason why its siblings are `kept`, or neither if the node did not try it.
 * @typedef {{ key: string, siblings: Sibling[], result?: Sibling, kept?: string }} Trial
 */

/** Each key costs two requests and a line in the audit log, and a person has to read its result. */
const KEYS_MAX = 20;
/** A page may be empty while there are more. */
const PAGES_MAX = 20;
/** The keys whose values a template takes its fields from. */
const SAMPLE_KEYS = 4;
const KEPT_PREFIX = "this resolver keeps the siblings too: ";

/**
 * Values of the bucket, in base64: siblings if it has any.
 *
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {AbortSignal} signal
 * @returns {Promise<string[]>}
 */
export async function sampleValues(bucket, firstKey, signal) {
  const keys = await conflictKeys(bucket, firstKey, SAMPLE_KEYS, signal);
  const siblings = await Promise.all(keys.map((key) => siblingsOf(bucket, key, signal)));
  if (siblings.flat().length > 0) return siblings.flat().flatMap(({ value }) => value?.value ?? []);
  /** @type {{ items: import("./key-pages.js").ScanItem[] }} */
  const { items } = await call("Kv/Scan", { bucket, page_size: SAMPLE_KEYS }, { signal });
  return items.flatMap(({ values }) => values.map(({ value }) => value));
}

/**
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {{ plugin: string, params?: string }} resolver
 * @param {AbortSignal} signal
 * @returns {Promise<{ trials: Trial[], hasMore: boolean }>}
 */
export async function tryResolver(bucket, firstKey, resolver, signal) {
  const keys = await conflictKeys(bucket, firstKey, KEYS_MAX + 1, signal);
  const trials = [];
  for (const key of keys.slice(0, KEYS_MAX)) {
    const siblings = await siblingsOf(bucket, key, signal);
    if (siblings.filter(({ tombstone }) => !tombstone).length < 2) continue;
    const request = { bucket, key, resolver, dry_run: true };
    const outcome = await call("Inbox/Resolve", request, { signal, timeoutMs: PLUGIN_TIMEOUT_MS }).then(
      ({ value }) => ({ result: { value, tombstone: !value } }),
      (problem) => {
        if (problem.reason === "UNRESOLVED") return { kept: problem.message.replace(KEPT_PREFIX, "") };
        if (problem.reason === "NO_CONFLICT") return {};
        throw problem;
      },
    );
    trials.push({ key, siblings, ...outcome });
  }
  return { trials, hasMore: keys.length > KEYS_MAX };
}

/**
 * The keys of the inbox come before those that the bucket merges on read.
 *
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {number} limit
 * @param {AbortSignal} signal
 */
async function conflictKeys(bucket, firstKey, limit, signal) {
  const keys = new Set(firstKey ? [firstKey] : []);
  for (const method of ["Inbox/List", "Buckets/ListConflicts"]) {
    let page_token = "";
    for (let pages = 0; pages < PAGES_MAX && keys.size < limit; pages++) {
      /** @type {{ keys?: string[], conflicts?: { key: string }[], next_page_token: string }} */
      const page = await call(method, { bucket, page_token }, { signal });
      for (const key of page.conflicts?.map(({ key }) => key) ?? page.keys ?? []) keys.add(key);
      page_token = page.next_page_token;
      if (!page_token) break;
    }
  }
  return [...keys].slice(0, limit);
}

/**
 * @param {string} bucket
 * @param {string} key
 * @param {AbortSignal} signal
 * @returns {Promise<Sibling[]>}
 */
async function siblingsOf(bucket, key, signal) {
  return shownSiblings(bucket, await call("Kv/Get", { bucket, key, with_siblings: true }, { signal }));
}
