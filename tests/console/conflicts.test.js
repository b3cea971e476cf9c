// Conflicts in the console of a new `rejoin dev` cluster: made, seen merged, and resolved by hand.

import assert from "node:assert/strict";
import { test } from "node:test";
import { card, checkPage, markedLines, press, see, setUp } from "./browser.js";
import { Cluster, base64, eventually } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster);
const texts = async (bucket, key) => (await cluster.get(bucket, key)).map(String);

test("a_newcomer_sees_a_merged_conflict_and_resolves_one_that_the_resolver_could_not_merge", async (t) => {
  const page = await open(t, "");
  await see(page, "There are no buckets yet");
  await checkPage(page, "empty");
  await page.getByRole("link", { name: "Take the tour" }).click();
  await press(page, "Upload the resolver and create the bucket");
  await see(page, "Its resolver is shopping-cart");
  await press(page, "Write from both devices");
  await see(page, "Merged on put.");
  await press(page, "Write carts that cannot be merged");
  await see(page, "Not merged: sibling 1 of 2 is not a cart");
  await checkPage(page, "tour");

  await page.getByRole("link", { name: "Open this key" }).click();
  await see(page, "all primaries agree");
  assert.deepEqual(await markedLines(page.locator(".result")), ['A"bread":2,', 'B"eggs":12,']);
  assert.match(await page.locator(".resolver").innerText(), /^shopping-cart [\d.]+$/);
  await page.getByRole("button", { name: "ben" }).waitFor();
  await checkPage(page, "merge");

  await page.getByRole("link", { name: "Inbox", exact: true }).click();
  await see(page, "1 unresolved conflict");
  await page.getByRole("button", { name: /^ben/ }).click();
  await press(page, "Start from A");
  assert.deepEqual(await markedLines(page), ['A"coupon":"SPRING",', 'A"tea":3', 'B"honey":1,', 'B"tea":1']);
  const cart = '{"coupon":"SPRING","items":{"honey":1,"tea":3}}';
  await page.getByLabel("New value").fill(cart);
  await checkPage(page, "inbox");
  await press(page, "Replace 2 siblings");
  await see(page, "0 unresolved conflicts");
  const { siblings } = await cluster.call("Kv/Get", { bucket: "tour-carts", key: base64("ben"), with_siblings: true });
  assert.deepEqual(
    siblings.map(({ value }) => [value.value, value.content_type]),
    [[base64(cart), "application/json"]],
  );
});

test("a_conflict_arrives_live_from_a_node_that_did_not_serve_the_page", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "single", properties: { n: 1 } });
  let key = 0;
  while ((await cluster.call("Cluster/PreferenceList", { bucket: "single", key: base64(`k${key}`) })).nodes[0] === "n1")
    key++;
  const page = await open(t, "inbox?bucket=single");
  await see(page, "Watching 3 nodes");
  await see(page, "0 unresolved conflicts");
  // No listing is answered from here on, so only a watch can bring the conflict.
  await page.route("**/Inbox/List", () => {});

  await cluster.put("single", `k${key}`, "left", "right");
  await see(page.getByRole("button", { name: `k${key}` }), "the bucket has no resolver");
  await cluster.call("Kv/Delete", { bucket: "single", key: base64(`k${key}`) });
  await see(page, "0 unresolved conflicts");
});

test("a_dry_run_stores_nothing_and_its_result_can_be_put_with_the_keyboard", async (t) => {
  const digest = await cluster.upload("bin/shopping-cart");
  await cluster.call("Buckets/Create", { bucket: "plain" });
  await cluster.put("plain", "cart", '{"items":{"a":1}}', '{"items":{"b":2}}');
  const page = await open(t, "inbox?bucket=plain");
  const enter = async (name) => {
    await page.getByRole("button", { name }).waitFor();
    const hasFocus = () => page.getByRole("button", { name }).evaluate((button) => button === document.activeElement);
    for (let tabs = 0; !(await hasFocus()); tabs++) {
      assert.ok(tabs < 50, `Tab does not reach ${name}`);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
  };
  await enter(/^cart/);
  await page.getByLabel("Plugin").selectOption(digest);
  await enter("Try resolver");
  await see(page, "Result of shopping-cart");
  assert.equal((await texts("plain", "cart")).length, 2);
  await checkPage(page, "dry-run");

  await enter("Start from this result");
  await enter("Replace 2 siblings");
  await see(page, "The conflict is resolved.");
  assert.deepEqual(await texts("plain", "cart"), ['{"items":{"a":1,"b":2}}']);
});

test("a_write_that_arrives_while_a_person_decides_is_announced_and_kept", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "raced" });
  await cluster.put("raced", "note", "one", "two");
  const page = await open(t, "inbox?bucket=raced&key=note");
  await page.getByLabel("New value").fill("decided");
  await cluster.put("raced", "note", "late");
  await see(page, "This key has changed since you opened it.");
  await press(page, "Replace 2 siblings");
  await see(page, "A write that you had not seen remains");
  assert.deepEqual(await texts("raced", "note"), ["decided", "late"]);

  await press(page, "Delete the key");
  await press(page.getByRole("dialog"), "Delete");
  await see(page, "The siblings are deleted.");
  assert.deepEqual(await texts("raced", "note"), []);
});

test("a_hidden_tab_closes_its_watches_and_catches_up_when_it_is_shown", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "hidden" });
  const watches = new Set();
  const prepare = (page) => {
    page.on("request", (request) => request.url().endsWith("/Watch") && watches.add(request));
    page.on("requestfailed", (request) => watches.delete(request));
  };
  const page = await open(t, "inbox?bucket=hidden", { prepare });
  const setHidden = (value) =>
    page.evaluate((value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, value);
  await see(page, "Watching 3 nodes");
  await see(page, "0 unresolved conflicts");
  assert.equal(watches.size, 3);
  await setHidden(true);
  await eventually(() => assert.equal(watches.size, 0));
  await cluster.put("hidden", "meanwhile", "a", "b");
  await setHidden(false);
  await see(page, "1 unresolved conflict");
});

test("hostile_keys_and_values_are_shown_as_text_and_keep_their_bytes", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "hostile" });
  const markup = '<img src=x onerror="alert(1)"><script>alert(2)</script>';
  const key = Buffer.concat([Buffer.from(`${markup}&key=#/../\\x41${"w".repeat(300)}`), Buffer.from([0xff, 0])]);
  const binary = Buffer.from([0xff, 0xfe, 0, 13, 10]);
  await cluster.put(
    "hostile",
    key,
    binary,
    `${markup}\u202eevil${"w".repeat(5000)}`,
    '{"big":12345678901234567890123}',
    `${"[".repeat(999)}${"]".repeat(999)}`,
  );
  await cluster.call("Kv/Put", {
    bucket: "hostile",
    key: base64(key),
    content_type: "text/html",
    metadata: { [markup]: markup },
  });
  await cluster.call("Inbox/Claim", { bucket: "hostile", key: base64(key), owner: markup });
  const page = await open(t, "inbox?bucket=hostile");
  await page.getByRole("button", { name: `claimed by ${markup}` }).click();
  await page.reload();
  for (const text of [`${markup}\\u{202e}evil`, "12345678901234567890123", "ff fe 00 0d 0a", "w\\xff\\x00"])
    await see(page.locator(".detail"), text);
  assert.equal(await page.locator("main :is(img, script)").count(), 0);
  await checkPage(page, "hostile");

  await page.locator(".value", { hasText: "binary" }).getByRole("button").click();
  await press(page, "Replace 5 siblings");
  await page.getByRole("link", { name: "View the key" }).click();
  await see(card(page, "Replicas"), "primary");
  assert.deepEqual(await cluster.get("hostile", key), [binary]);
  assert.equal(await page.locator("main :is(img, script)").count(), 0);
});

test("the_browser_lists_by_prefix_and_shows_a_merge_on_read_as_it_happens", async (t) => {
  const resolver = { plugin: await cluster.upload("bin/shopping-cart") };
  await cluster.call("Buckets/Create", {
    bucket: "viewed",
    properties: { resolver, edits: false, merge_on_put: false },
  });
  await cluster.put("viewed", "cart-1", '{"items":{"milk":1}}');
  await cluster.put("viewed", "other", "{}");
  const page = await open(t, "keys?bucket=viewed");
  await page.getByRole("button", { name: "other" }).waitFor();
  await page.getByLabel("Prefix or key").fill("cart");
  await press(page, "List");
  await page.getByRole("button", { name: "other" }).waitFor({ state: "detached" });
  await page.getByRole("button", { name: /^cart-1/ }).click();
  await see(page, '"milk": 1');

  await press(page, "Put a value");
  await page.getByRole("dialog").getByLabel("Key", { exact: true }).fill("cart-1");
  await page.getByRole("textbox", { name: "Value" }).fill('{"items":{"milk":4}}');
  await page.getByLabel("If the key exists").selectOption("sibling");
  await press(page.getByRole("dialog"), "Put");
  await see(page, "Merged on read.");
  assert.deepEqual(await page.locator("del").allTextContents(), ['    "milk": 1']);
  await cluster.put("viewed", "cart-1", '{"items":{"tea":2}}');
  await see(page.locator(".result"), '"tea": 2');
  assert.deepEqual(await markedLines(page.locator(".result")), ['B"milk":4,', 'C"tea":2']);
});

test("json_is_compared_by_meaning_without_rounding_its_numbers", async (t) => {
  const resolver = { plugin: await cluster.upload("bin/shopping-cart") };
  await cluster.call("Buckets/Create", {
    bucket: "escaped",
    properties: { resolver, edits: false, merge_on_put: false },
  });
  await cluster.call("Buckets/Create", { bucket: "spelled" });
  await cluster.put("escaped", "cart", '{ "items": {"K\\u00f6ln": 1} }', '{"items":{"Bonn":2}}');
  const page = await open(t, "keys?bucket=escaped&key=cart");
  await see(page.locator(".result"), '"Köln": 1');
  await see(page.locator(".siblings"), '"K\\u00f6ln": 1');
  assert.deepEqual(await page.locator("del").allTextContents(), []);
  assert.deepEqual(await markedLines(page.locator(".result")), ['B"Bonn":2,', 'A"Köln":1']);
  await checkPage(page, "meaning");

  const marked = async (key, ...values) => {
    await cluster.put("spelled", key, ...values);
    await page.goto(new URL(`#/inbox?bucket=spelled&key=${key}`, page.url()).href);
    await see(page.locator(".detail h2"), key);
    await see(page, "Sibling B");
    return markedLines(page);
  };
  const spellings = [
    '{"\\u0061":{"s":"\\/\\ud83d\\ude00"},"n":[1.0,-0,1E2,0.50,12345678901234567890,1e400]}',
    '{ "n": [1, 0, 100, 5e-1, 1234567890123456789e1, 10e399],\n "a": {"s": "/😀"} }',
  ];
  assert.deepEqual(await marked("same", ...spellings), []);
  assert.deepEqual(await marked("string", '"K\\u00f6ln"', '"Köln"'), []);
  assert.deepEqual(await marked("lines", "1.5", "1.5\n2"), ["B2"]);
  const renamed = await marked("paths", '{"a":{"n":1}}', '{"b":{"n":1}}');
  assert.deepEqual(renamed, ['A"a":{', 'A"n":1', "A}", 'B"b":{', 'B"n":1', "B}"]);
  for (const [key, a, b] of [
    ["ids", "9007199254740992", "9007199254740993"],
    ["fractions", "0.10000000000000000001", "0.1"],
    ["huge", "1e400", "1e401"],
    ["signs", "-1", "1"],
    ["kinds", '"1"', "1"],
  ])
    assert.deepEqual(await marked(key, `[${a}]`, `[${b}]`), [`A${a}`, `B${b}`]);
});

test("a_value_that_is_typed_keeps_the_type_metadata_and_expiry_of_those_it_replaces", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "dressed", properties: { w: 3 } });
  const target = { bucket: "dressed", key: base64("note") };
  for (const ttl_ms of ["3600000", "7200000"]) {
    const attributes = { content_type: "text/plain", metadata: { author: "anna" }, ttl_ms };
    await cluster.call("Kv/Put", { ...target, ...attributes, value: base64(ttl_ms) });
  }
  const stored = async () =>
    (await cluster.call("Kv/Get", target)).values
      .map(({ content_type, metadata, expires_at_ms }) => ({ content_type, metadata, expires_at_ms }))
      .sort((a, b) => b.expires_at_ms - a.expires_at_ms);
  const [last] = await stored();
  const page = await open(t, "inbox?bucket=dressed");
  await page.getByRole("button", { name: /^note/ }).click();
  await page.getByLabel("New value").fill("both");
  await press(page, "Replace 2 siblings");
  await see(page, "The conflict is resolved.");
  assert.deepEqual(await stored(), [last]);
});

test("a_member_whose_address_leads_to_another_node_does_not_count_as_watched", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "balanced" });
  const [, second, third] = cluster.urls;
  const redirect = (route) => route.continue({ url: route.request().url().replace(second, third) });
  const prepare = (page) => page.route(`${second}/v1/rpc/**`, redirect);
  const page = await open(t, "inbox?bucket=balanced", { prepare });
  const requests = [];
  page.on("request", (request) => requests.push(request.url()));
  // The page may show two nodes on its way to three, so look again after n2 has been asked who it is.
  await page.reload();
  await eventually(() => assert.ok(requests.includes(`${second}/v1/rpc/Cluster/Status`)));
  await see(page, "Watching 2 nodes, but not n2");
  assert.ok(!requests.includes(`${second}/v1/rpc/Inbox/Watch`));
});
