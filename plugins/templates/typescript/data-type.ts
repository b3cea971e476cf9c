// The data type `vote-count`: a poll. The operation is `{"vote": "tea"}`, and the view is `{"tea":2}`.
//
// Invariant: only one actor changes each row of the state, so merging keeps the newer of two rows.

import type { About, Resolver, Updater } from "./rejoin";

type Row = [choice: string, actor: string, counter: number, votes: number];

// What `apply` and `view` throw is the error of their `result`.
export const updater: Updater = {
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

  view(_key, state) {
    const totals = new Map<string, number>();
    for (const [choice, , , votes] of decode(state)) {
      totals.set(choice, (totals.get(choice) ?? 0) + votes);
    }
    return { value: bytes(JSON.stringify(Object.fromEntries(totals))), contentType: "application/json" };
  },

  operations() {
    return ['{"vote":"tea"}', '{"vote":"coffee"}'].map(bytes);
  },
};

export const resolver: Resolver = {
  resolve(_key, siblings) {
    const states = siblings.map((sibling) => parse(sibling.value));
    if (!states.every(isState)) {
      return { tag: "keep-siblings", val: "a sibling is not the state of a poll" };
    }
    return { tag: "merged", val: bytes(JSON.stringify(newest(states.flat()))) };
  },
};

export const about: About = {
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

  checkParams(params) {
    if (params.length !== 0) {
      throw "vote-count takes no params; bind the bucket with empty params";
    }
  },
};

/** The newest row of each choice and actor, sorted. */
function newest(rows: Row[]): Row[] {
  const byAge = [...rows].sort((a, b) => a[2] - b[2] || a[3] - b[3]);
  const byName = new Map(byAge.map((row) => [JSON.stringify(row.slice(0, 2)), row]));
  return [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, row]) => row);
}

function decode(state: Uint8Array): Row[] {
  const rows = parse(state);
  if (!isState(rows)) {
    throw { code: "invalid-state", message: "this is not the state of a poll" };
  }
  return newest(rows);
}

function isState(rows: unknown): rows is Row[] {
  const isRow = (row: unknown) =>
    Array.isArray(row) &&
    row.length === 4 &&
    row.every((part, index) => (index < 2 ? typeof part === "string" : Number.isSafeInteger(part)));
  return Array.isArray(rows) && rows.every(isRow);
}

/** JSON in UTF-8, or undefined. */
function parse(value: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(value));
  } catch {
    return undefined;
  }
}

/** Text as UTF-8. */
function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
