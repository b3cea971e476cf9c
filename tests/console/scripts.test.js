// The script editor: a rule is written, tried on a bucket's conflicts, corrected and activated.

import assert from "node:assert/strict";
import { test } from "node:test";
import { card, checkPage, markedLines, press, see, setUp } from "./browser.js";
import { base64, Cluster, eventually } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster, { nodes: 2 });

const TAGS = `export const examples = [{ tags: ["a"] }, { tags: ["b", "c"] }];
export function merge(a, b) {
  return { tags: [...new Set([...a.tags, ...b.tags])].sort() };
}
`;

/** @type {(bucket: string, key: string) => Promise<string[]>} */
const texts = async (bucket, key) => (await cluster.get(bucket, key)).map(String);

/** @param {string} bucket */
async function settingsOf(bucket) {
  const { properties, activation } = (await cluster.call("Buckets/Describe", { bucket })).bucket;
  return { properties, activation };
}

/**
 * Waits for the outcome, and fails at once if the node refuses the script.
 *
 * @param {import("playwright-core").Page} page
 */
async function tryScript(page) {
  await press(page, "Try the script");
  const refusal = page.locator("form .notice");
  await page
    .getByRole("button", { name: /^Activate / })
    .or(refusal)
    .waitFor();
  assert.deepEqual(await refusal.allTextContents(), []);
}

/** @param {import("playwright-core").Page} page */
async function activate(page) {
  await press(page, /^Activate /);
  await press(page.getByRole("dialog"), "Activate");
  await see(card(page, "Law report"), "Active.");
  await page.locator("button:focus", { hasText: "Open the bucket" }).waitFor();
}

test("a_script_is_tried_on_real_conflicts_then_corrected_and_activated", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "posts" });
  await cluster.put("posts", "trip", '{"tags": ["K\\u00f6ln", "travel"]}', '{"tags": ["rail", "travel"]}');
  await cluster.put("posts", "titled", '{"tags": ["a"], "title": "Hello"}', '{"tags": ["b"]}');
  const before = await settingsOf("posts");
  const page = await open(t, "inbox?bucket=posts&key=trip", { expectedErrors: /status of 4\d\d/ });
  await page.getByRole("link", { name: "Write a script" }).click();
  const source = page.getByLabel("Source");
  assert.ok((await source.inputValue()).includes('examples = [\n  {"tags": ['));
  await checkPage(page, "script-template");

  const misspelt = TAGS.replace("return {", "return {{");
  await page.getByLabel("Plugin name").fill("tags");
  await source.fill(misspelt);
  await press(page, "Try the script");
  await see(page.getByRole("alert"), /P080.*\(tags\.js:3\)/);
  await checkPage(page, "script-refused");
  assert.equal(await source.inputValue(), misspelt);
  await page.reload();
  assert.equal(await source.inputValue(), misspelt);

  await source.fill(TAGS.replace(".sort()", ""));
  await tryScript(page);
  const report = card(page, "Law report");
  await see(report, "It is not commutative");
  await see(report.locator(".facts"), '{"tags":[');
  await see(report, "tags.js:2");
  await checkPage(page, "script-counterexample");

  await source.fill(TAGS);
  await see(report, "The script has changed.");
  assert.equal(await page.getByRole("button", { name: /^Activate/ }).count(), 0);
  await tryScript(page);
  assert.equal(await report.getByText("passed", { exact: true }).count(), 3);
  const conflicts = card(page, "Conflicts");
  await see(conflicts, "The script merges 1 of 2 conflicts.");
  assert.deepEqual(await markedLines(conflicts.locator(".result")), ['A"Köln",', 'B"rail",']);
  assert.equal(await conflicts.locator("del").count(), 0);
  await conflicts.locator("summary", { hasText: "titled" }).click();
  await see(conflicts, 'unknown field "title"');
  await checkPage(page, "script-tried");
  assert.deepEqual(await settingsOf("posts"), before);
  assert.equal((await texts("posts", "trip")).length, 2);

  await activate(page);
  await see(report, "posts uses tags 2.0.0.");
  await eventually(async () => assert.deepEqual(await texts("posts", "trip"), ['{"tags":["Köln","rail","travel"]}']));
  assert.equal(await source.inputValue(), TAGS);
});

test("the_template_is_lawful_and_trying_it_leaves_the_resolver_and_the_shadow", async (t) => {
  const [plugin, shadow] = [await cluster.upload("bin/shopping-cart"), await cluster.upload("corpus/bin/first-wins")];
  await cluster.call("Buckets/Create", { bucket: "user_lists", properties: { resolver: { plugin } } });
  await cluster.call("Plugins/Shadow", { bucket: "user_lists", plugin: shadow });
  const list = (item) => `{"id":9007199254740993,"__proto__":true,"seen":["${item}"]}`;
  await cluster.put("user_lists", "anna", list("a"), list("b"));
  const before = await settingsOf("user_lists");
  const page = await open(t, "plugins");
  await press(page, "Write a script");
  await page.getByRole("dialog").getByRole("link", { name: "user_lists" }).click();
  const example = '{"id": 9007199254740993n, ["__proto__"]: true, "seen": ["a"]}';
  assert.ok((await page.getByLabel("Source").inputValue()).includes(example));
  await tryScript(page);
  assert.equal(await page.getByText("passed", { exact: true }).count(), 3);
  await see(page, "It replaces shopping-cart");
  await see(page.locator(".result"), "9007199254740993");
  assert.deepEqual(await markedLines(page.locator(".result")), ['A"a",', 'B"b"']);
  assert.deepEqual(await settingsOf("user_lists"), before);
});

test("a_script_that_also_validates_is_tried_on_stored_values_and_bound_in_both_roles", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "labels" });
  await cluster.put("labels", "bare", '{"tags":[]}');
  await cluster.put("labels", "fine", '{"tags":["a"]}');
  const page = await open(t, "buckets?bucket=labels");
  await page.getByRole("link", { name: "Write a script" }).click();
  const source = page.getByLabel("Source");
  assert.ok((await source.inputValue()).includes('{"tags": []}'));
  await source.fill(
    `${TAGS}export function validate(next) {\n  if (!next.tags?.length) throw new Error("add a tag");\n}`,
  );
  await tryScript(page);
  await see(card(page, "Conflicts"), "No key of this bucket has siblings.");
  await see(card(page, "Stored values"), "The script refuses 1 of a sample of 2 keys.");
  await see(page.getByRole("row", { name: "bare" }), "add a tag (merge-labels.js:6)");
  await checkPage(page, "script-validator");

  await activate(page);
  const { resolver, validator } = (await settingsOf("labels")).properties;
  assert.equal(validator.plugin, resolver.plugin);
  const put = cluster.call("Kv/Put", { bucket: "labels", key: base64("new"), value: base64('{"tags":[]}') });
  await assert.rejects(put, /add a tag/);
});
