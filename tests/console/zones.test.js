// The console in a cluster with zones.

import { test } from "node:test";
import { card, checkPage, see, setUp } from "./browser.js";
import { Cluster } from "./cluster.js";

const cluster = new Cluster();
const open = setUp(cluster, { nodes: 2, zones: 2 });

test("a_zone_that_is_cut_off_shows_its_lag_until_it_has_caught_up", async (t) => {
  await cluster.call("Buckets/Create", { bucket: "b", properties: { replicas_per_zone: 1, quorum: "QUORUM_LOCAL" } });
  const page = await open(t, "");
  const remote = card(page, "Zones").getByRole("row").filter({ hasText: "z2" });
  await see(remote, "none");
  await see(page, "Per-zone owners in z2");

  cluster.fault("isolate n2");
  await see(remote, "0 of 1");
  await cluster.put("b", "k", "v");
  await see(remote, /\d\s*s/);
  await checkPage(page, "zones");

  cluster.fault("heal");
  await see(remote, "none");
  await card(page, "Buckets").getByRole("link", { name: "b", exact: true }).click();
  await see(card(page, "Properties"), "1 per zone / 1 / 1");
});
