// The data type `vote-count`: a poll. The operation is `{"vote": "tea"}`, and the view is `{"tea":2}`.
//
// Invariant: only one actor changes each row of the state, so merging keeps the newer of two rows.

/** @typedef {[choice: string, actor: string, counter: number, votes: number]} Row */
/** @typedef {{ actor: string, counter: number, nowMs: number }} Writer */

// What `apply` and `view` throw is the error of their `result`.
export const updater = {
  /**
   * @param {Uint8Array} _key
   * @param {Uint8Array | null | undefined} state
   * @param {Uint8Array} operation
   * @param {Writer} by
   */
  apply(_key, state, operation, by) {
    const { vote, ...rest } = Object(parse(operation));
    if (typeof vote !== "string" || Object.keys(rest).length > 0) {
      throw { code: "unknown-operation", message: 'the only operation is {"vote": "CHOICE"}' };
    }
    const rows = state ? decode(state) : [];
    const own = rows.find(([choice, actor]) => choice === vote && actor === by.actor);
    // A retry of an operation that the state already holds must change nothing.
    const row = own && own[2] >= by.counter ? own : [vote, by.actor, by.counter, (own?.[3] ?? 0) + 1];
    // A vote does not depend on other actors' votes. An operation that removes them would.
    return { delta: bytes(JSON.stringify([row])), needsLatest: false };
  },

  /**
   * @param {Uint8Array} _key
   * @param {Uint8Array} state
   */
  view(_key, state) {
    const totals = new Map();
    for (const [choice, , , votes] of decode(state)) {
      totals.set(choice, (totals.get(choice) ?? 0) + votes);
    }
    return { value: bytes(JSON.stringify(Object.fromEntries(totals))), contentType: "application/json" };
  },

  operations() {
    return ['{"vote":"tea"}', '{"vote":"coffee"}'].map(bytes);
  },
};

export const resolver = {
  /**
   * @param {Uint8Array} _key
   * @param {{ value: Uint8Array }[]} siblings
   */
  resolve(_key, siblings) {
    const states = siblings.map((sibling) => parse(sibling.value));
    if (!states.every(isState)) {
      return { tag: "keep-siblings", val: "a sibling is not the state of a poll" };
    }
    return { tag: "merged", val: bytes(JSON.stringify(newest(states.flat()))) };
  },
};

export const about = {
  describe() {
    return {
      name: "vote-count",
      version: "0.1.0",
      laws: { commutative: true, associative: true, idempotent: true },
      // The law check makes its states from `operations`.
      samples: [],
      extras: [],
    };
  },

  /** @param {Uint8Array} params */
  checkParams(params) {
    if (params.length !== 0) {
      throw "vote-count takes no params; bind the bucket with empty params";
    }
  },
};

/**
 * The newest row of each choice and actor, sorted.
 * @param {Row[]} rows
 */
function newest(rows) {
  const byAge = [...rows].sort((a, b) => a[2] - b[2] || a[3] - b[3]);
  const byName = new Map(byAge.map((row) => [JSON.stringify(row.slice(0, 2)), row]));
  return [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, row]) => row);
}

/** @param {Uint8Array} state */
function decode(state) {
  const rows = parse(state);
  if (!isState(rows)) {
    throw { code: "invalid-state", message: "this is not the state of a poll" };
  }
  return newest(rows);
}

/**
 * @param {unknown} rows
 * @returns {rows is Row[]}
 */
function isState(rows) {
  /** @param {unknown} row */
  const isRow = (row) =>
    Array.isArray(row) &&
    row.length === 4 &&
    row.every((part, index) => (index < 2 ? typeof part === "string" : Number.isSafeInteger(part)));
  return Array.isArray(rows) && rows.every(isRow);
}

/**
 * JSON in UTF-8, or undefined.
 * @param {Uint8Array} value
 * @returns {unknown}
 */
function parse(value) {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(value));
  } catch {
    return undefined;
  }
}

/**
 * Text as UTF-8.
 * @param {string} text
 */
function bytes(text) {
  return new TextEncoder().encode(text);
}
