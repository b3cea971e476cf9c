// The resolver `stock-count`, for a bucket with edits. Its documents look like this:
//
//     {"items": [{"id": "tea", "qty": 2}, {"id": "jam", "qty": 1}], "minimum": 5, "total": 3}
//
// The node merges concurrent saves by the layout, asks `resolve` about `minimum`, and lets `finish` compute the total.
//
// Invariant: `finish` leaves a finished document unchanged, and the order of the siblings never matters to `resolve`.

import { Json, Kind } from "./json";
import {
  ASSOCIATIVE,
  Bytes,
  COMMUTATIVE,
  Description,
  Finished,
  IDEMPOTENT,
  Resolution,
  Sample,
  Save,
  Siblings,
} from "./rejoin";

/** Items are matched by `id`, and changes of a `qty` add up. Under `latest` and `whole`, the later save wins. */
const LAYOUT = `{
  "fields": {
    "items": {"by": "id", "items": {"fields": {"qty": "sum"}, "others": "latest"}},
    "minimum": "single",
    "total": "whole"
  },
  "others": "latest"
}`;

/** Returns the document to store, or the reason for refusing the save. */
export function finish(save: Save): Finished {
  const document = Json.parse(save.merged);
  if (document.kind != Kind.Object) return Finished.refuse("the document is nested too deeply");
  let total = 0;
  let item = document.field("items").first;
  while (item) {
    const qty = quantity(item.field("qty"));
    if (qty < 0) return Finished.refuse("each item needs a qty, a whole number from 0 to 9999");
    total += qty;
    item = item.next;
  }

  const fields: string[] = [];
  let field = document.first;
  while (field) {
    if (field.name != "total") fields.push(field.source);
    field = field.next;
  }
  fields.push(`"total":${total}`);
  return Finished.store(`{${fields.join(",")}}`);
}

/**
 * If two writers change `minimum`, the higher one wins. The node asks only about conflicts that the layout
 * leaves open, and takes only those fields from the answer.
 */
export function resolve(key: Bytes, siblings: Siblings, _: Bytes | null, params: Bytes): Resolution {
  let highest = 0;
  for (let i: u32 = 0; i < siblings.length; i++) {
    const minimum = quantity(Json.parse(siblings.value(i)).field("minimum"));
    if (minimum < 0) return Resolution.keepSiblings("stock-count merges only a minimum from 0 to 9999");
    highest = max(highest, minimum);
  }
  return Resolution.merged(Bytes.of(`{"minimum":${highest}}`));
}

/** The value if it is a whole number from 0 to 9999, and otherwise -1. */
function quantity(value: Json): i32 {
  const number = value.kind == Kind.Number ? parseFloat(value.text) : NaN;
  return number == Math.floor(number) && number >= 0 && number <= 9999 ? <i32>number : -1;
}

export function describe(): Description {
  // The law check starts from these siblings.
  const samples: Sample[] = [
    {
      key: Bytes.of("shop"),
      siblings: [
        { value: Bytes.of('{"minimum":12}'), writtenAtMs: 1700000002000, metadata: [["device", "phone"]] },
        { value: Bytes.of('{"minimum":5}'), writtenAtMs: 1700000001000 },
      ],
    },
  ];
  return new Description("stock-count", "0.1.0", COMMUTATIVE | ASSOCIATIVE | IDEMPOTENT, samples, [["fields", LAYOUT]]);
}

/** A message if the params are not good, else an empty one. */
export function checkParams(params: Bytes): string {
  return params.length == 0 ? "" : "stock-count takes no params; bind the bucket with empty params";
}
