// What is stored beside a value, carried over to the put that replaces it.
//
// Invariant: an expiry is passed as a time, so it does not depend on the browser's clock.

import { cluster } from "./cluster.js";

/**
 * The fields of a `PutRequest` that keep the first value's content type and metadata, and the latest expiry.
 *
 * @param {string} bucket
 * @param {{ content_type: string, metadata: Record<string, string>, expires_at_ms?: string }[]} values
 */
export function keptAttributes(bucket, values) {
  if (values.length === 0) return {};
  const [{ content_type, metadata }] = values;
  // Such a bucket refuses a request's own expiry.
  if (cluster.bucket(bucket)?.properties.edits) return { content_type, metadata };
  const last = Math.max(...values.map(({ expires_at_ms }) => Number(expires_at_ms ?? Infinity)));
  // A time to live of 0 keeps the bucket's from applying.
  if (last === Infinity) return { content_type, metadata, ttl_ms: "0" };
  return { content_type, metadata, expires_at_ms: String(last) };
}
