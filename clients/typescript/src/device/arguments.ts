// Checks what the application passes, so that a mistake fails at once and never reaches a queue.

import { restoreNumbers } from "../numbers.ts";
import { DeviceError } from "./errors.ts";
import type { Address } from "./server.ts";

/** A node's limits. It may close the connection on a far larger request, which would look like an outage. */
const KEY_BYTES_MAX = 4096;
const DOCUMENT_BYTES_MAX = 2 * 1024 * 1024;

export interface Options {
  /** A node, or a proxy in front of the nodes. */
  url: string;
  bucket: string;
  collection: string;
  /** The `sub` of the user's tokens. Optional under `rejoin dev`. */
  user?: string;
  /** Returns the user's current JWT, and is called for each request. Optional under `rejoin dev`. */
  token?: () => string | Promise<string>;
  /** Called in every tab with a node's warning about a stored edit, such as a voided change. */
  onWarning?: (id: string, text: string) => void;
}

export function check(condition: unknown, name: string, expected: string): asserts condition {
  if (!condition) throw new DeviceError("BAD_ARGUMENT", `${name} must be ${expected}`);
}

export function checkFunction(value: unknown, name: string): void {
  check(typeof value === "function", name, "a function");
}

export function checkOptions(options: Options): Address {
  const { url, bucket, collection, token, user = token ? "" : "dev", onWarning, ...others } = options ?? {};
  for (const name in others) check(false, `the unknown option ${name}`, "left out");
  check(/^https?:\/\/[^?#]+$/.test(url) && URL.canParse(url), "url", "an HTTP or HTTPS address");
  check(isName(bucket) && /^[a-z\d._-]+$/.test(bucket), "bucket", "the name of a bucket");
  check(isName(collection) && !collection.includes("/"), "collection", 'a name without "/"');
  if (token !== undefined) checkFunction(token, "token");
  if (onWarning !== undefined) checkFunction(onWarning, "onWarning");
  check(isName(user) && (token || /^[!-~]+$/.test(user)), "user", token ? "the token's sub" : "a name in ASCII");
  return { url: `${url}`.replace(/\/+$/, ""), bucket, collection, user, token };
}

export function checkId(collection: string, id: string): void {
  const isValid = isName(id) && bytesOf(`${collection}/${id}`) <= KEY_BYTES_MAX;
  check(isValid, "id", "a well-formed string of 1 byte to 4 KiB");
}

/** Keeps the numbers of `original` exact. */
export function encode(value: unknown, original?: string): string {
  try {
    const text = JSON.stringify(value, refuseLoss);
    if (text?.[0] !== "{" || bytesOf(text) > DOCUMENT_BYTES_MAX) throw new Error("it must be an object under 2 MiB");
    return restoreNumbers(text, original ? [original] : []);
  } catch (error) {
    throw DeviceError.from(error, "BAD_VALUE", "the value cannot be stored");
  }
}

/** `JSON.stringify` would write `{}` for a `Set`, and `null` for `NaN`. The main client's check is too large for a device. */
function refuseLoss(name: string, value: unknown): unknown {
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (kind === "Number" ? Number.isFinite(value) : /^(Object|Array|String|Boolean|Null|Undefined)$/.test(kind))
    return value;
  throw new Error(`JSON cannot hold the ${kind} in "${name}"`);
}

function isName(name: unknown): name is string {
  return typeof name === "string" && name !== "" && name.isWellFormed();
}

function bytesOf(text: string): number {
  return new TextEncoder().encode(text).length;
}
