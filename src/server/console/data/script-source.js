// The source of a script, which is a custom section of its plugin. A node sends a plugin only to readers of a bucket that has it.
//
// Invariant: a plugin is only scanned, never compiled or run.

import { stream } from "./api.js";
import { bytesOf } from "./bytes.js";
import { cluster } from "./cluster.js";

/** @typedef {{ digest: string, name: string, version: string, size_bytes: string }} Plugin */
/** @typedef {{ resolver?: { plugin: string }, validator?: { plugin: string } }} Bindings */

const SOURCE_SECTION = "rejoin-script";
const CUSTOM_SECTION_ID = 0;
const HEADER_BYTES = 8;
/** A node pads a script's plugin to this size. */
const SCRIPT_BYTES_MIN = 1024 * 1024;
/** The engine, the largest snapshot and the longest source. */
const SCRIPT_BYTES_MAX = 10 * 1024 * 1024;
/** A node ends a download after this time. */
const DOWNLOAD_TIMEOUT_MS = 60_000;
/** At most 128 KiB each. */
const SOURCES_MAX = 32;

/** @type {Map<string, Promise<string | undefined>>} By digest, oldest first. */
const sources = new Map();

/**
 * Rules out most compiled plugins without a download.
 *
 * @param {Plugin | undefined} plugin
 */
export function mayBeScript(plugin) {
  if (!plugin) return false;
  const size = Number(plugin.size_bytes);
  return plugin.version.endsWith(".0.0") && size >= SCRIPT_BYTES_MIN && size <= SCRIPT_BYTES_MAX;
}

/**
 * The bucket's resolver and validator, if they may be scripts.
 *
 * @param {string} bucket
 * @returns {Plugin[]}
 */
export function activeScripts(bucket) {
  const digests = new Set(digestsOf(cluster.bucket(bucket)?.properties ?? {}));
  return [...digests].map((digest) => cluster.plugin(digest)?.plugin).filter(mayBeScript);
}

/**
 * The buckets that run a plugin, try it as a shadow, or can be rolled back to it.
 *
 * @param {string} digest
 * @returns {string[]}
 */
export function bucketsWith(digest) {
  /** @type {{ bucket: string, properties: Bindings, activation?: { past: Bindings[], shadow?: { plugin: string } } }[]} */
  const buckets = cluster.buckets;
  return buckets
    .filter(({ properties, activation }) =>
      [properties, { resolver: activation?.shadow }, ...(activation?.past ?? [])].flatMap(digestsOf).includes(digest),
    )
    .map(({ bucket }) => bucket);
}

/**
 * Undefined if the plugin is no script.
 *
 * @param {string} digest
 * @param {string[]} buckets At least one. They are tried until the caller may read one.
 */
export function scriptSource(digest, buckets) {
  const known = sources.get(digest);
  if (known) return known;
  const source = download(digest, buckets).then(sourceOf);
  source.catch(() => sources.delete(digest));
  if (sources.size >= SOURCES_MAX) sources.delete([...sources.keys()][0]);
  sources.set(digest, source);
  return source;
}

/** @param {Bindings} bindings */
function digestsOf({ resolver, validator }) {
  return [resolver, validator].flatMap((binding) => binding?.plugin ?? []);
}

/**
 * @param {string} digest
 * @param {string[]} buckets
 * @returns {Promise<Uint8Array>}
 */
async function download(digest, [bucket, ...others]) {
  const options = { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) };
  const chunks = [];
  try {
    for await (const { chunk } of stream("Plugins/Download", { bucket, digest }, options)) chunks.push(bytesOf(chunk));
  } catch (problem) {
    if (Object(problem).isDenial && others.length > 0) return download(digest, others);
    throw problem;
  }
  return new Uint8Array(await new Blob(chunks).arrayBuffer());
}

/**
 * `WebAssembly.Module.customSections` needs a compiled module, which the content security policy forbids.
 *
 * @param {Uint8Array} wasm
 */
function sourceOf(wasm) {
  const decoder = new TextDecoder();
  for (let at = HEADER_BYTES; at < wasm.length;) {
    const section = sizedRange(wasm, at + 1);
    if (section.end > wasm.length) throw new Error("the download of the plugin is incomplete");
    const name = sizedRange(wasm, section.start);
    if (wasm[at] === CUSTOM_SECTION_ID && decoder.decode(wasm.subarray(name.start, name.end)) === SOURCE_SECTION) {
      return decoder.decode(wasm.subarray(name.end, section.end));
    }
    at = section.end;
  }
  return undefined;
}

/**
 * The range of the bytes whose length stands at `at`, in LEB128.
 *
 * @param {Uint8Array} wasm
 * @param {number} at
 */
function sizedRange(wasm, at) {
  let start = at;
  let length = 0;
  for (let scale = 1; ; scale *= 0x80) {
    const byte = wasm[start++] ?? 0;
    length += (byte & 0x7f) * scale;
    if (byte < 0x80) return { start, end: start + length };
  }
}
