// Checks what the application passes, so that a mistake fails at once and never reaches a queue.

import { encodeJson } from "../json-encoder.ts";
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

export function check(condition: unknown, message: string): asserts condition {
  if (!condition) throw new DeviceError("BAD_ARGUMENT", message);
}

export function checkOptions(options: Options): Address {
  const { url, bucket, collection, token, user = token ? "" : "dev", onWarning, ...others } = options ?? {};
  check(Object.keys(others).length === 0, `unknown option: ${Object.keys(others).join(", ")}`);
  check(/^https?:\/\/[^?#]+$/.test(url) && URL.canParse(url), "`url` must be an address such as https://db.example");
  check(isName(bucket) && /^[a-z\d._-]{1,64}$/.test(bucket), "`bucket` must be the name of a bucket");
  check(isName(collection) && !collection.includes("/"), '`collection` must be a name without "/"');
  check(token === undefined || typeof token === "function", "`token` must be a function that returns the token");
  check(isName(user), "`user` must be the `sub` of the user's tokens");
  check(token || /^[!-~]+$/.test(user), "without `token`, `user` must be ASCII without spaces");
  check(onWarning === undefined || typeof onWarning === "function", "`onWarning` must be a function");
  return { url: String(url).replace(/\/+$/, ""), bucket, collection, user, token };
}

export function checkId(collection: string, id: string): void {
  check(isName(id), "an id must be a string that is not empty, with no half of a surrogate pair");
  check(bytesOf(`${collection}/${id}`) <= KEY_BYTES_MAX, `the collection and the id exceed ${KEY_BYTES_MAX} bytes`);
}

/** Keeps the numbers of `original` exact. */
export function encode(value: unknown, original?: string): string {
  try {
    const text = restoreNumbers(encodeJson(value, "value"), original ? [original] : []);
    if (!text.startsWith("{")) throw "a document must be an object";
    if (bytesOf(text) > DOCUMENT_BYTES_MAX) throw "it is larger than any bucket allows";
    return text;
  } catch (error) {
    throw DeviceError.from(error, "BAD_VALUE", "the value cannot be stored");
  }
}

function isName(name: unknown): name is string {
  return typeof name === "string" && name !== "" && name.isWellFormed();
}

function bytesOf(text: string): number {
  return new TextEncoder().encode(text).length;
}
