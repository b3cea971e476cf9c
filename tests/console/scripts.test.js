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
  await page.getByRole("dialog").getByLabel("Removals").selectOption("false");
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
  assert.ok((await source.inputValue()).includes("record({\n  tags: union,\n  title: same,\n})"));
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

  await source.fill(`${TAGS.replace(".sort()", "")}export const later = () => setTimeout(later);\n`);
  await tryScript(page);
  const report = card(page, "Law report");
  await see(report, "It is not commutative");
  await see(report.locator(".facts"), '{"tags":[');
  await see(report.locator(".facts"), /^merge\(b, a\) = /);
  await see(report, "tags.js:2");
  await see(report.locator(".notice"), /Warning:.*setTimeout/);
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
  await cluster.call("Buckets/Create", { bucket: "user_lists", properties: { resolver: { plugin }, edits: false } });
  await cluster.call("Plugins/Shadow", { bucket: "user_lists", plugin: shadow });
  const list = (item) => `{"id":9007199254740993,"__proto__":true,"seen":["${item}"]}`;
  await cluster.put("user_lists", "anna", list("a"), list("b"));
  const before = await settingsOf("user_lists");
  const page = await open(t, "plugins");
  await press(page, "Write a script");
  await page.getByRole("dialog").getByRole("link", { name: "user_lists" }).click();
  const rule = 'record({\n  id: same,\n  ["__proto__"]: same,\n  seen: union,\n})';
  assert.ok((await page.getByLabel("Source").inputValue()).includes(rule));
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
  assert.ok((await source.inputValue()).includes("tags: union"));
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

test("the_active_source_is_shown_and_opened_in_the_editor", async (t) => {
  const plugin = await cluster.uploadScript("tags.js", TAGS);
  await cluster.call("Buckets/Create", { bucket: "photos", properties: { resolver: { plugin }, edits: false } });
  const page = await open(t, "buckets?bucket=photos", { expectedErrors: /ERR_FAILED/ });
  const listing = card(page, "Source of tags").locator("pre").last();
  assert.equal(await listing.textContent(), TAGS.trimEnd());
  await checkPage(page, "bucket-source");
  await card(page, "Plugins")
    .getByRole("link", { name: /^tags / })
    .click();
  await card(page, "Law report").waitFor();
  assert.equal(await listing.textContent(), TAGS.trimEnd());
  await checkPage(page, "plugin-source");

  await page.getByRole("link", { name: "Edit for photos" }).click();
  const source = page.getByRole("textbox", { name: "Source" });
  assert.equal(await source.inputValue(), TAGS);
  assert.equal(await page.getByLabel("Plugin name").inputValue(), "tags");

  await source.fill("// Unfinished");
  await page.reload();
  await see(page, "This is your earlier draft.");
  assert.equal(await source.inputValue(), "// Unfinished");
  await press(page, /^tags /);
  await press(page, "Discard");
  await see(page, "The draft is discarded.");
  assert.equal(await source.inputValue(), TAGS);

  await page.route("**/Plugins/Download", (route) => route.abort());
  await page.reload();
  await see(card(page, "Script"), "cannot reach the node");
  assert.equal(await source.count(), 0);
});

test("the_warnings_of_bindings_and_puts_are_shown", async (t) => {
  const plugin = await cluster.uploadScript("unsorted.js", TAGS.replace(".sort()", ""));
  const page = await open(t, "buckets");
  const dialog = page.getByRole("dialog");
  const warnings = page.locator("#warnings");
  /** @param {string} text */
  async function dismiss(text) {
    await see(warnings, text);
    await press(warnings, "Dismiss");
    assert.equal(await warnings.textContent(), "");
  }
  await press(page, "Create a bucket");
  await dialog.getByLabel("Name").fill("drafts");
  await dialog.getByLabel(/^Resolver/).selectOption(plugin);
  await dialog.getByLabel("If it breaks a law").selectOption("true");
  await press(dialog, "Create");
  await page.getByRole("link", { name: "drafts" }).click();
  await card(page, "Source of unsorted").waitFor();
  await checkPage(page, "binding-warning");
  await dismiss("not commutative");

  const lawful = await cluster.uploadScript("tags.js", TAGS);
  const { previous_epoch } = await cluster.call("Plugins/Activate", { bucket: "drafts", plugin: lawful });
  await card(page, "Source of tags").waitFor();
  await press(page, `Roll back to epoch ${previous_epoch}`);
  await press(dialog, "Roll back");
  await dismiss("not commutative");

  await cluster.call("Plugins/Activate", { bucket: "drafts", plugin: lawful, accept: true });
  await press(page, "Activate a plugin");
  await dialog.getByLabel(/^Plugin/).selectOption(plugin);
  await dialog.getByLabel("Merge on put").selectOption("Off");
  await dialog.getByLabel("If it breaks a law").selectOption("true");
  await press(dialog, "Activate");
  await dismiss("not commutative");

  await page.getByRole("link", { name: "Browse keys" }).click();
  await press(page, "Put a value");
  await dialog.getByLabel("Key", { exact: true }).fill("new");
  await dialog.getByLabel("Value", { exact: true }).fill('{"tags": [], "title": "Hello"}');
  await press(dialog, "Put");
  await dismiss("title");
});

test("the_validator_template_sees_outcomes_and_allows_deletes", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "notes" });
  const page = await open(t, "plugins?bucket=notes");
  await press(page, "Validator template");
  const source = page.getByLabel("Source");
  await eventually(async () => assert.match(await source.inputValue(), /export const validates = "stored"/));
  const stricter = (await source.inputValue()).replace("10000", "10");
  await source.fill(stricter);
  await tryScript(page);
  await see(card(page, "Law report"), "it sees whole writes");
  await activate(page);
  await assert.rejects(cluster.put("notes", "long", '"more than ten"'), /too large/);
  const target = { bucket: "notes", key: base64("short") };
  const { context } = await cluster.call("Kv/Put", { ...target, value: base64("1") });
  await cluster.call("Kv/Delete", { ...target, context });
  assert.deepEqual(await texts("notes", "short"), []);

  await page.reload();
  assert.equal(await source.inputValue(), stricter);
  assert.equal(await page.getByText("This is your earlier draft.").count(), 0);
});
