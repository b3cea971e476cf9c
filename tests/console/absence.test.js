// The console when copies are missing.

import assert from "node:assert/strict";
import { test } from "node:test";
import { card, checkPage, see, setUp } from "./browser.js";
import { Cluster, base64, eventually } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster, { nodes: 2, zones: 2 });

test("refills_lost_partitions_and_policy_holds_are_shown", async (t) => {
  // A real refill would end before the page could show it.
  const json = await cluster.call("Cluster/Members");
  assert.deepEqual([json.partitions_lost, json.policy_holds, json.nodes[1].partitions_refilling], [0, [], 0]);
  Object.assign(json, { partitions_lost: 2, policy_holds: ["the policy does not admit n3"] });
  json.nodes[1].partitions_refilling = 5;
  const prepare = (page) => page.route("**/Cluster/Members", (route) => route.fulfill({ json }));
  for (const route of ["", "nodes"]) {
    const page = await open(t, route, { prepare });
    await see(page, "2 partitions lost.");
    await see(page, "does not admit n3");
    await see(card(page, route ? "n2" : "Health"), "5 partitions left");
    if (route) await checkPage(page, "refill");
  }
});

test("a_move_shows_its_progress_and_remaining_time", async (t) => {
  const json = await cluster.call("Cluster/Status");
  const progress = { copy_partitions_done: "4", copy_partitions_left: "12", copy_remaining_seconds: "180" };
  assert.ok(Object.keys(progress).every((name) => name in json.counters));
  Object.assign(json.counters, progress);
  const prepare = (page) => page.route("**/Cluster/Status", (route) => route.fulfill({ json }));
  await see(card(await open(t, "", { prepare }), "Health"), "4 of 16 partitions, about 3 min left.");
});

test("a_key_whose_owner_is_cut_off_may_exist", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "b", properties: { n: 1, r: 1, w: 1 } });
  cluster.fault("isolate n2");
  let key = 0;
  await eventually(async () => {
    key += 1;
    const get = { bucket: "b", key: base64(String(key)), allow_partial: true };
    assert.ok((await cluster.call("Kv/Get", get)).is_unconfirmed);
  });
  const page = await open(t, `keys?bucket=b&key=${key}`, { expectedErrors: /status of 503/ });
  await see(page, "Not found, but the key may exist.");
  for (const route of ["", "nodes"]) {
    const status = await open(t, route);
    await see(status, "n2 cannot be reached.");
    await see(status, "rejoin cluster remove n2");
  }
});
