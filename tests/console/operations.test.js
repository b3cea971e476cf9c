// The console for an operator: plugins from upload to rollback, traffic, and nodes that join, fail or cannot be reached.

import assert from "node:assert/strict";
import { test } from "node:test";
import { card, checkPage, press, see, setUp } from "./browser.js";
import { Cluster, eventually, pluginFile } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster);
const boundTo = async (bucket) =>
  (await cluster.call("Buckets/Describe", { bucket })).bucket.properties.resolver.plugin;

/** Waits until a chart's legend shows a value above zero, and makes `traffic` meanwhile. */
function seeMeasured(scope, label, traffic) {
  return eventually(async () => {
    await traffic();
    assert.match(await scope.locator(".legend > span", { hasText: label }).locator("b").innerText(), /[1-9]/);
  });
}

test("a_plugin_is_uploaded_with_its_counterexample_then_shadowed_activated_and_rolled_back", async (t) => {
  const first = await cluster.upload("corpus/bin/first-wins");
  const page = await open(t, "plugins", { expectedErrors: /status of 409/ });
  const dialog = page.getByRole("dialog");
  await press(page, "Upload a plugin");
  await page.getByLabel("WebAssembly file").setInputFiles(pluginFile("corpus/bin/average"));
  await press(dialog, "Upload");
  await see(dialog, "It is not absorbing");
  await see(dialog.locator(".facts"), '["4" at 0, "8" at 0]');
  await checkPage(page, "upload");
  await press(dialog, "Close");
  await see(page, "grade 1: order-independent");
  await checkPage(page, "plugins");

  await page.getByRole("link", { name: "Buckets" }).click();
  await press(page, "Create a bucket");
  await dialog.getByLabel("Name").fill("scores");
  await dialog.getByLabel("Resolver").selectOption(first);
  await press(dialog, "Create");
  await see(dialog, "not commutative");
  await dialog.getByLabel("If it breaks a law").selectOption("true");
  await press(dialog, "Create");
  await page.getByRole("link", { name: "scores" }).click();
  await cluster.put("scores", "anna", "2", "8");

  await press(page, "Run a shadow");
  await dialog.getByLabel("Plugin").selectOption({ label: "average 1.0.0" });
  await press(dialog, "Start the shadow");
  await press(page, "Replay stored siblings");
  await press(dialog, "Replay");
  await dialog.getByText("Keys with different results").click();
  await dialog.getByRole("link", { name: "anna" }).waitFor();
  await press(dialog, "Close");
  await press(page, "Stop the shadow");
  await press(dialog, "Stop the shadow");

  await press(page, "Activate a plugin");
  await dialog.getByLabel("Plugin").selectOption({ label: "average 1.0.0" });
  await dialog.getByLabel("If it breaks a law").selectOption("true");
  await checkPage(page, "activate");
  await press(dialog, "Activate");
  await see(dialog, "would show another value: anna: 2 -> 5");
  await dialog.getByLabel("If stored documents would change").selectOption("true");
  await press(dialog, "Activate");
  await see(page, "average 1.0.0 is active in scores, on 3 of 3 nodes.");
  // A busy node may stop a merge by its clock, and return the siblings.
  await eventually(async () => assert.deepEqual((await cluster.get("scores", "anna")).map(String), ["5"]));

  const rollBack = card(page, "Earlier bindings").getByRole("button").first();
  await rollBack.click();
  await press(dialog, "Cancel");
  assert.notEqual(await boundTo("scores"), first);
  await rollBack.click();
  await press(dialog, "Roll back");
  await see(page, "scores is rolled back");
  assert.equal(await boundTo("scores"), first);

  await press(page, "Pause");
  await press(dialog, "Pause");
  await see(page, "The resolver is paused");
  assert.equal((await cluster.get("scores", "anna")).length, 2);
});

test("a_newer_shipped_version_is_offered_and_activated", async (t) => {
  const released = await cluster.upload("../tests/golden-plugins/counter");
  await cluster.call("Buckets/Create", { bucket: "votes", properties: { type: "counter@1.0.0" } });
  assert.equal(await boundTo("votes"), released);
  const page = await open(t, "");
  // Not a click: notices that arrive with the first metrics can move another link under the pointer.
  const offer = page.locator(".notice", { hasText: "A plugin upgrade is available" }).getByRole("link");
  await page.goto(new URL(await offer.getAttribute("href"), page.url()).href);
  await see(page, "This bucket uses 1.0.0.");
  await checkPage(page, "upgrade");
  await press(page, "Upgrade counter");
  await press(page.getByRole("dialog"), "Upgrade");
  await see(page, "is active in votes, on 3 of 3 nodes.");
  assert.notEqual(await boundTo("votes"), released);
  await page.getByRole("button", { name: "Upgrade counter" }).waitFor({ state: "detached" });
});

test("traffic_fuel_traps_and_logs_of_all_nodes_are_shown", async (t) => {
  const [plugin, shadow] = [
    await cluster.upload("corpus/bin/trap-on-empty"),
    await cluster.upload("corpus/bin/first-wins"),
  ];
  await cluster.call("Buckets/Create", { bucket: "fragile", properties: { resolver: { plugin } } });
  await cluster.call("Plugins/Shadow", { bucket: "fragile", plugin: shadow });
  let keys = 0;
  const conflict = async (...values) => {
    await cluster.put("fragile", `k${++keys}`, ...values);
    await cluster.call("Kv/Get", { bucket: "fragile", key: btoa(`k${keys}`) }, cluster.urls[2]);
  };
  const page = await open(t, `plugins?digest=${plugin}`);
  await seeMeasured(page, "mean", () => conflict("a", "b"));
  await conflict("a", "");
  await see(card(page, "Calls since each node started").getByRole("row", { name: "n3" }), "1 trapped");
  await see(card(page, "Log"), "R001");
  await see(card(page, "Law report"), "It is not total");
  await checkPage(page, "plugin");

  await page.getByRole("link", { name: "fragile" }).first().click();
  await seeMeasured(page, "reads", () => conflict("a", "b"));
  await seeMeasured(page, "p99", () => conflict("a", "b"));
  await see(card(page, "Shadow report"), "on 3 of 3 nodes");
  await checkPage(page, "bucket");
  await page.getByRole("link", { name: "All buckets" }).click();
  await eventually(async () =>
    assert.equal(await page.getByRole("row", { name: "fragile" }).getByRole("link").last().innerText(), String(keys)),
  );
  await eventually(async () => {
    await conflict("a", "");
    assert.match(await page.getByRole("row", { name: "fragile" }).innerText(), /plugin failing/);
  });
  await cluster.call("Buckets/Create", { bucket: "unused", properties: { resolver: { plugin } } });
  assert.doesNotMatch(await page.getByRole("row", { name: "unused" }).innerText(), /plugin failing/);
  await checkPage(page, "buckets");
});

test("rates_and_percentiles_survive_a_restart_and_a_missed_poll", async (t) => {
  const page = await open(t, "tour");
  const figures = await page.evaluate(async () => {
    const { MetricHistory } = await import("./data/metrics.js");
    const history = new MetricHistory();
    const reply = (node, fast, all) => {
      const buckets = [
        ["1", 0],
        ["2", fast],
        ["4", all],
        ["+Inf", all],
      ].map(([le, value]) => ({ name: "h_bucket", labels: { le }, value }));
      return { node, samples: [...buckets, { name: "h_count", labels: {}, value: all }] };
    };
    history.record([reply("a", 100, 100), reply("b", 500, 500)], 0);
    history.record([reply("a", 110, 120)], 2000);
    history.record([reply("a", 4, 4), reply("b", 900, 900)], 4000);
    const values = (points) => points.map(({ value }) => value);
    return [values(history.rates("h_count")), values(history.quantiles("h", 0.75)), history.rate("h_count")];
  });
  assert.deepEqual(figures, [[10, 2], [3, 1.75], 6]);
});

test("a_member_that_the_browser_cannot_reach_is_named_and_a_lost_connection_too", async (t) => {
  const prepare = (page) => page.route(`${cluster.urls[1]}/**`, (route) => route.abort());
  const page = await open(t, "nodes", { prepare, expectedErrors: /ERR_FAILED/ });
  await see(card(page, "n2 up"), "this browser cannot reach n2");
  await see(card(page, "n3 up"), /free of/);
  await page.getByRole("link", { name: "Overview" }).click();
  await see(page, "These numbers exclude n2");

  await page.route("**/Cluster/Status", (route) => route.abort());
  await see(page, "The page is not up to date.");
  await page.unroute("**/Cluster/Status");
  await see(page, "Live from n1");
});

test("a_join_shows_pending_owners_and_what_it_waits_for_and_a_failure_shows_hints", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "moved" });
  await cluster.call("Cluster/SetPolicy", { paused: true });
  const n4 = await cluster.addNode("n4");
  await eventually(() => cluster.call("Cluster/Change", { join: { nodes: ["n4"] }, commit: true }));
  const { partitions } = await cluster.call("Cluster/Ring");
  const page = await open(t, "", { expectedErrors: /ERR_CONNECTION|ERR_EMPTY_RESPONSE|blocked by CORS|ERR_FAILED/ });
  await page
    .getByLabel("Partition", { exact: true })
    .fill(String(partitions.findIndex(({ future }) => future.slice(0, 3).includes("n4"))));
  await see(page.locator(".facts > div", { hasText: "Pending owners" }), "n4");
  await seeMeasured(page, "writes", () => cluster.put("moved", `k${Math.random()}`, "value"));
  await checkPage(page, "overview");
  await page.getByRole("link", { name: "See progress" }).click();
  await see(page, "Transfers are paused.");
  await checkPage(page, "joining");

  await cluster.call("Cluster/SetPolicy", { paused: false });
  await card(page, "Membership change").waitFor({ state: "detached" });
  n4.kill("SIGKILL");
  await card(page, "n4 down").waitFor();
  for (let key = 0; key < 20; key++) await cluster.put("moved", `hinted-${key}`, "value");
  await see(page, /\d+ for n4, .* waiting for/);
  await checkPage(page, "nodes");
  await page.getByRole("link", { name: "Overview" }).click();
  await see(card(page, "Health"), "Down: n4");
  await page.locator(".ring .color-down").waitFor();
});
