// The siblings of a key, as a page shows them.

import { cluster } from "./cluster.js";

/**
 * The stored versions. In a bucket that merges edits, one of those can hold several siblings, so there it is the values of the get.
 *
 * @template Value, Sibling
 * @param {string} bucket
 * @param {{ values: Value[], siblings: Sibling[] }} found
 */
export function shownSiblings(bucket, { values, siblings }) {
  return cluster.bucket(bucket)?.properties.edits ? values.map((value) => ({ value, tombstone: false })) : siblings;
}
