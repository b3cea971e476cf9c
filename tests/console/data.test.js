// The console as a data browser: keys in order, edits that make no conflict, and operations of data types.

import assert from "node:assert/strict";
import { test } from "node:test";
import { card, checkPage, press, see, setUp } from "./browser.js";
import { Cluster, base64, eventually } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster);
const texts = async (bucket, key) => (await cluster.get(bucket, key)).map(String);
const listed = (page) => page.locator(".keys .key").allTextContents();
const refusals = { expectedErrors: /status of 4(00|12)/ };

/** Creates a bucket, and waits until every node knows it. */
async function create(bucket, properties) {
  await cluster.call("Buckets/Create", { bucket, properties: { w: 3, ...properties } });
  for (const url of cluster.urls) await eventually(() => cluster.call("Buckets/Describe", { bucket }, url));
}

test("keys_are_listed_in_order_with_previews_a_page_at_a_time", async (t) => {
  await create("orders", { collection_separator: "/", ack: "ACK_BUFFERED" });
  const keys = Array.from({ length: 52 }, (_, index) => `anna/${1001 + index}`);
  const markup = '<img src=x onerror="alert(1)">';
  for (const [index, key] of [...keys.entries()].reverse())
    await cluster.put("orders", key, JSON.stringify({ total: 12 + ((7 * index) % 40), items: ["milk", "bread"] }));
  await cluster.put("orders", "bert/1", markup);
  await cluster.put("orders", "bert/2", Buffer.from([0xff, 0]));
  await cluster.put("orders", "bert/3", "one", "two");
  const page = await open(t, "keys?bucket=orders&key=anna/1002");
  await eventually(async () => assert.deepEqual(await listed(page), keys.slice(0, 50)));
  await see(page.locator(".keys"), '{"total":12,');
  await see(card(page, "Replicas"), "primary");
  const top = async (scope) => (await scope.boundingBox()).y;
  assert.ok((await top(page.locator(".current"))) < (await top(card(page, "History"))));
  await checkPage(page, "keys");

  await press(page, "Next page");
  for (const preview of [markup, /^binary, 2\sB$/, "2 siblings"]) await see(page.locator(".keys"), preview);
  assert.deepEqual(await listed(page), [...keys.slice(50), "bert/1", "bert/2", "bert/3"]);
  assert.equal(await page.locator("main img").count(), 0);
  await press(page, "Previous page");
  await eventually(async () => assert.equal((await listed(page))[0], keys[0]));

  await page.getByLabel("Prefix or key").fill("bert/");
  await page.getByLabel("Order", { exact: true }).selectOption("descending");
  await cluster.put("orders", "bert/4", "new");
  await eventually(async () => assert.deepEqual(await listed(page), ["bert/4", "bert/3", "bert/2", "bert/1"]));

  await page.getByRole("link", { name: "Overview" }).click();
  await see(page.locator(".tiles"), /\d+% used/);
  await see(page.locator(".tiles > div", { hasText: "Keys" }), /^[1-9]/);
  await see(card(page, "Buckets").getByRole("row", { name: "orders" }), /iB$/);
  assert.ok((await top(card(page, "Health"))) < (await top(page.locator(".tiles"))));
  assert.ok((await top(page.locator(".tiles"))) < (await top(card(page, "Ring"))));
  await checkPage(page, "summary");
});

test("an_edit_replaces_the_value_and_neither_it_nor_a_delete_passes_over_an_unseen_write", async (t) => {
  await create("notes");
  const target = { bucket: "notes", key: base64("plan") };
  const attributes = { content_type: "text/plain", metadata: { author: "anna" } };
  await cluster.call("Kv/Put", { ...target, ...attributes, value: base64("one\r\ntwo") });
  const replace = async (text) => {
    const { context } = await cluster.call("Kv/Get", target);
    await cluster.call("Kv/Put", { ...target, ...attributes, context, value: base64(text) });
  };
  const page = await open(t, "keys?bucket=notes&key=plan", refusals);
  const dialog = page.getByRole("dialog");
  const editor = dialog.getByRole("textbox", { name: "Value" });
  await press(page, "Edit");
  assert.equal(await editor.inputValue(), "one\ntwo");
  await editor.fill("one\nthree");
  await press(dialog, "Save");
  await see(page.locator(".current"), "three");
  assert.deepEqual(await texts("notes", "plan"), ["one\r\nthree"]);
  const [{ content_type, metadata }] = (await cluster.call("Kv/Get", target)).values;
  assert.deepEqual({ content_type, metadata }, attributes);

  await press(page, "Edit");
  await editor.fill("mine");
  await replace("theirs");
  await press(dialog, "Save");
  await see(dialog, "has changed since you opened it");
  await see(dialog, "theirs");
  assert.deepEqual(await texts("notes", "plan"), ["theirs"]);
  await checkPage(page, "edit");
  await press(dialog, "Save");
  await see(page.locator(".current"), "mine");
  assert.deepEqual(await texts("notes", "plan"), ["mine"]);

  await press(page, "Put a value");
  await dialog.getByLabel("Key", { exact: true }).fill("plan");
  await press(dialog, "Put");
  await see(dialog, "already has a value");
  await press(dialog, "Cancel");

  await press(page, "Delete");
  await replace("unseen");
  await press(dialog, "Delete");
  await see(dialog, "has changed since you opened it");
  await press(dialog, "Cancel");
  await see(page.locator(".current"), "unseen");
  await press(page, "Delete");
  await press(dialog, "Delete");
  await see(page, "No keys.");
  assert.deepEqual(await texts("notes", "plan"), []);
});

test("an_operation_is_applied_once_even_if_its_answer_is_lost", async (t) => {
  const page = await open(t, "buckets", { expectedErrors: /status of 400|ERR_FAILED/ });
  const dialog = page.getByRole("dialog");
  await press(page, "Create a bucket");
  await dialog.getByLabel("Name").fill("likes");
  await dialog.getByRole("combobox", { name: /^Type/ }).selectOption("counter");
  await press(dialog, "Create");
  await page.getByRole("link", { name: "likes" }).click();
  // A busy machine must not decide what is applied.
  const properties = { resolver_limits: { wall_ms: 2000 } };
  await cluster.call("Buckets/Update", { bucket: "likes", properties, update_mask: "resolverLimits.wallMs" });
  await page.getByRole("link", { name: "Browse keys" }).click();
  await press(page, "Apply an operation to a key");
  await dialog.getByLabel("Key", { exact: true }).fill("post-1");
  await press(dialog, "Apply");
  await see(page.locator(".current .lines"), /^1$/);
  assert.equal(await page.getByRole("button", { name: "Edit" }).count(), 0);

  await press(page, "Apply an operation");
  const operation = dialog.getByRole("textbox", { name: /^Operation/ });
  await operation.fill('{"add": 1}');
  await press(dialog, "Apply");
  await see(dialog.getByRole("alert"), "increment");
  await checkPage(page, "apply");
  await operation.fill('{"increment": 41}');
  const loseAnswer = (route) => route.fetch().then(() => route.abort());
  await page.route("**/Kv/Apply", loseAnswer, { times: 1 });
  await press(dialog, "Apply");
  await see(dialog, "cannot reach the node");
  await press(dialog, "Apply");
  await dialog.waitFor({ state: "detached" });
  assert.deepEqual(await texts("likes", "post-1"), ["42"]);
  await see(page.locator(".preview"), /^42$/);
  await checkPage(page, "counter");
});

test("a_key_whose_view_fails_is_marked_and_hides_no_other_key", async (t) => {
  await create("tags", { type: "set", resolver_limits: { wall_ms: 2000 } });
  const many = Array.from({ length: 900 }, (_, index) => `${index}`.repeat(300));
  for (const [key, add] of Object.entries({ a: ["first"], b: many, c: ["last"] })) {
    const operation = base64(JSON.stringify({ add }));
    await eventually(() => cluster.call("Kv/Apply", { bucket: "tags", key: base64(key), operation }));
  }
  const properties = { resolver_limits: { memory_bytes: 1024 * 1024 } };
  const update_mask = "resolverLimits.memoryBytes";
  await cluster.call("Buckets/Update", { bucket: "tags", properties, update_mask, accept: true });
  const page = await open(t, "keys?bucket=tags");
  for (const preview of ['["first"]', "no view", '["last"]']) await see(page.locator(".keys"), preview);
  assert.deepEqual(await listed(page), ["a", "b", "c"]);
  await checkPage(page, "no-view");
});
