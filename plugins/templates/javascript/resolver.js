// The resolver `stock-count`, for a bucket with edits. Its documents look like this:
//
//     {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
//
// The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
//
// Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.

// Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins.
const LAYOUT = {
  fields: {
    items: { by: "id", items: { fields: { qty: "sum" }, others: "latest" } },
    minimum: "single",
    total: "whole",
  },
  others: "latest",
};

// Text as UTF-8, and back. `text` throws if the value is not UTF-8.
const bytes = (string) => new TextEncoder().encode(string);
const text = (value) => new TextDecoder("utf-8", { fatal: true }).decode(value);

const isQuantity = (number) => Number.isInteger(number) && number >= 0 && number <= 9999;

export const finisher = {
  // Returns the document to store, or throws a string with the reason for refusing the save.
  finish(key, merged, stored, base, to, params) {
    const stock = JSON.parse(text(merged));
    let total = 0;
    for (const { qty } of stock.items ?? []) {
      if (!isQuantity(qty)) throw "each item needs a qty, a whole number from 0 to 9999";
      total += qty;
    }
    return bytes(JSON.stringify({ ...stock, total }));
  },
};

export const resolver = {
  // If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
  // leaves open, and takes only those fields from the answer.
  resolve(key, siblings, extras, params) {
    const minimums = siblings.map((sibling) => minimumOf(sibling.value));
    if (!minimums.every(isQuantity)) {
      return { tag: "keep-siblings", val: "stock-count merges only a minimum from 0 to 9999" };
    }
    return { tag: "merged", val: bytes(JSON.stringify({ minimum: Math.max(...minimums) })) };
  },
};

// The law check also tries values that are not JSON.
function minimumOf(value) {
  try {
    return JSON.parse(text(value)).minimum;
  } catch {
    return Number.NaN;
  }
}

const sample = (...values) => ({
  key: bytes("shop"),
  siblings: values.map((value) => ({
    value: bytes(value),
    contentType: "application/json",
    metadata: [],
    writtenAtMs: 1700000000000,
    extras: [],
  })),
  params: bytes(""),
});

export const about = {
  describe() {
    return {
      name: "stock-count",
      version: "0.1.0",
      laws: { commutative: true, associative: true, idempotent: true },
      // The law check starts from these siblings.
      samples: [sample('{"minimum":12}', '{"minimum":5}')],
      extras: [{ name: "fields", value: bytes(JSON.stringify(LAYOUT)) }],
    };
  },

  checkParams(params) {
    if (params.length !== 0) {
      throw "stock-count takes no params; bind the bucket with empty params";
    }
  },
};
