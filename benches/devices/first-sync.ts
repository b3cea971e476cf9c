// How long a new device takes to copy a collection, beside PouchDB's replication of the same documents.
//
// Invariant: both are timed in the page, from opening the local database until it has all the documents.

import type { Page } from "playwright-core";
import { BUCKET, type Cluster } from "./cluster.ts";
import type { Task } from "./documents.ts";
import type { PageGlobals, Site } from "./site.ts";
import { percentile, printTable } from "./table.ts";

declare const page: PageGlobals;

/** The first is PouchDB's default. `indexeddb` is its newer adapter. */
const POUCH_OPTIONS = [
  { adapter: "idb", batchSize: 100 },
  { adapter: "idb", batchSize: 1_000 },
  { adapter: "idb", batchSize: 5_000 },
  { adapter: "indexeddb", batchSize: 1_000 },
  { adapter: "indexeddb", batchSize: 5_000 },
];

type Sync = { ms: number; count: number };
type Contender = { name: string; sync: (tab: Page, round: number) => Promise<Sync>; times: number[] };

export async function measureFirstSync(
  cluster: Cluster,
  site: Site,
  collection: string,
  tasks: Map<string, Task>,
  rounds: number,
): Promise<void> {
  const database = `${site.origin}/tasks`;
  await fillPouch(database, tasks);
  const rejoin: Contender = {
    name: "Rejoin",
    // Each round has a user of its own, so that none inherits a debt from the limit on the rate.
    sync: (tab, round) => openTasks(tab, cluster, round % cluster.nodes.length, `user${round}`, collection),
    times: [],
  };
  const pouches = POUCH_OPTIONS.map((options): Contender => ({
    name: `PouchDB, \`${options.adapter}\`, batches of ${options.batchSize}`,
    sync: (tab) => replicate(tab, database, options),
    times: [],
  }));
  const contenders = [rejoin, ...pouches];
  for (let round = 0; round < rounds; round++) {
    const first = round % contenders.length;
    for (const { name, sync, times } of [...contenders.slice(first), ...contenders.slice(0, first)]) {
      await using browser = await site.newBrowser();
      const { ms, count } = await sync(browser.tab, round);
      if (count !== tasks.size) throw new Error(`${name} has copied ${count} of ${tasks.size} documents`);
      times.push(ms);
    }
  }
  const best = Math.min(...pouches.map(({ times }) => percentile(times, 50)));
  printTable(
    `First sync of ${tasks.size} documents, ${rounds} rounds`,
    ["Median, ms", "Least", "Most", "Median over PouchDB's best (target: 0.5)"],
    contenders.map(({ name, times }) => {
      const median = percentile(times, 50);
      return [name, median, Math.min(...times), Math.max(...times), median / best];
    }),
  );
}

/** Leaves the collection open as `page.tasks`, with a subscriber. */
export function openTasks(tab: Page, cluster: Cluster, node: number, user: string, collection: string): Promise<Sync> {
  return tab.evaluate(
    async ({ token, ...options }) => {
      const begun = performance.now();
      let count = 0;
      page.tasks = await page.rejoin.openCollection({ ...options, token: () => token });
      page.tasks.subscribe((items) => {
        count = items.length;
      });
      await page.tasks.sync();
      return { ms: performance.now() - begun, count };
    },
    { url: cluster.url(node), bucket: BUCKET, collection, user, token: cluster.token(user, collection) },
  );
}

function replicate(tab: Page, url: string, options: { adapter: string; batchSize: number }): Promise<Sync> {
  return tab.evaluate(
    async ({ url, adapter, batchSize }) => {
      const begun = performance.now();
      const local = new page.PouchDB("tasks", { adapter });
      await local.replicate.from(url, { batch_size: batchSize });
      const ms = performance.now() - begun;
      return { ms, count: (await local.info()).doc_count };
    },
    { url, ...options },
  );
}

async function fillPouch(database: string, tasks: Map<string, Task>): Promise<void> {
  const call = async (method: string, url: string, body: object) => {
    const headers = { "Content-Type": "application/json" };
    const response = await fetch(url, { method, headers, body: JSON.stringify(body) });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${url} failed: ${text}`);
  };
  await call("PUT", database, {});
  await call("POST", `${database}/_bulk_docs`, { docs: [...tasks].map(([_id, task]) => ({ _id, ...task })) });
}
