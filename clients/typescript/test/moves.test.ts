// Items that move between lists: the table of clients/conformance/moves.json, which all clients share.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { json } from "../src/codec.ts";
import { idFieldOf, layoutOfField, layoutOfItems, parseLayout } from "../src/layout.ts";
import { Base } from "../src/save.ts";

interface Table {
  layout: unknown;
  cases: { name: string; stored: unknown; edited: unknown; saved: unknown }[];
}

const TABLE: Table = JSON.parse(readFileSync(new URL("../../conformance/moves.json", import.meta.url), "utf8"));
const withoutHours = json((value): unknown =>
  JSON.parse(JSON.stringify(value), (name, part) => (name === "hours" ? undefined : part)),
);

for (const { name, stored, edited, saved } of TABLE.cases) {
  test(`hidden fields follow an item within its movable lists: ${name}`, () => {
    const layout = parseLayout(JSON.stringify(TABLE.layout));
    const { to } = new Base("context", [JSON.stringify(stored)]).save(JSON.stringify(edited), withoutHours, layout);
    assert.deepEqual(JSON.parse(to), saved);
  });
}

test("each place of a movable list has its layout", () => {
  const fields = { movable: { movable: "tags" }, list: { movable: "tags", list: "set" } };
  const layout = parseLayout(JSON.stringify({ fields, others: TABLE.layout }));
  assert.equal(layoutOfField(layout, "movable"), "set");
  assert.equal(layoutOfField(layout, "list"), "set");
  const done = layoutOfField(layoutOfField(layout, "board"), "done");
  assert.equal(idFieldOf(layoutOfField(layoutOfItems(done), "children")), "id");
});
