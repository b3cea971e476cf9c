// How soon an edit reaches the subscriber of its own device, and that of another user's device at another node.
//
// Invariant: every time counts from the call of `update`, by the system's clock, which both browsers read in whole milliseconds.

import { setTimeout as delay } from "node:timers/promises";
import type { Page } from "playwright-core";
import type { Cluster } from "./cluster.ts";
import { openTasks } from "./first-sync.ts";
import type { PageGlobals, Site } from "./site.ts";
import { percentile, printTable } from "./table.ts";

declare const page: PageGlobals;

/** About the pace of somebody who ticks off one task after another. */
const PAUSE_MS = 250;
const ARRIVAL_TIMEOUT_MS = 60_000;

type Timing = { url: string; start: number; end: number };

export async function measureEdits(
  cluster: Cluster,
  site: Site,
  collection: string,
  ids: string[],
  edits: number,
): Promise<void> {
  await using writer = await site.newBrowser();
  await using reader = await site.newBrowser();
  for (const [node, { tab }] of [writer, reader].entries()) {
    const { count } = await openTasks(tab, cluster, node, `editor${node}`, collection);
    if (count !== ids.length) throw new Error(`a device has copied ${count} of ${ids.length} documents`);
  }
  const stages = new Map<string, number[]>();
  for (let number = 0; number < edits; number++) {
    // A browser sends a CORS preflight for each new URL, so editing one document repeatedly would be faster.
    const edit = { id: ids[number % ids.length] ?? "", title: `Edit ${number}` };
    await Promise.all([expect(writer.tab, edit), expect(reader.tab, edit)]);
    const [begun, local, remote] = await Promise.all([
      writer.tab.evaluate(async ({ id, title }) => {
        // Lets the other two calls arrive first.
        await new Promise((resolve) => setTimeout(resolve, 50));
        const begun = Date.now();
        await page.tasks.update(id, (task) => {
          task.title = title;
        });
        return begun;
      }, edit),
      writer.tab.evaluate(() => page.arrival),
      reader.tab.evaluate(() => page.arrival),
    ]);
    await delay(PAUSE_MS);
    const save = (await takeTimings(writer.tab)).find(({ url }) => url.endsWith(edit.id));
    const wait = (await takeTimings(reader.tab)).find(({ end }) => end > begun);
    const times = {
      "Shows locally (target: 20)": local,
      "The save is sent": save?.start,
      "The save is answered": save?.end,
      "The other device's waiting request is answered": wait?.end,
      "Shows at the other device (target: 100)": remote,
    };
    for (const [name, time] of Object.entries(times)) {
      if (time !== undefined) stages.getOrInsert(name, []).push(time - begun);
    }
  }
  printTable(
    `${edits} edits among ${ids.length} documents, ms after the call of \`update\``,
    ["Median", "p95", "Most", "Samples"],
    [...stages].map(([name, ms]) => [name, percentile(ms, 50), percentile(ms, 95), Math.max(...ms), ms.length]),
  );
}

function expect(tab: Page, edit: { id: string; title: string }): Promise<void> {
  return tab.evaluate(
    ({ id, title, timeoutMs }) => {
      page.arrival = new Promise((resolve, reject) => {
        const timer = setTimeout(() => reject(new Error(`"${title}" has not arrived`)), timeoutMs);
        const unsubscribe = page.tasks.subscribe((items) => {
          const now = Date.now();
          if (items.find((item) => item.id === id)?.value.title !== title) return;
          resolve(now);
          clearTimeout(timer);
          unsubscribe();
        });
      });
    },
    { ...edit, timeoutMs: ARRIVAL_TIMEOUT_MS },
  );
}

/** The requests that have ended since the last call, in the order of their starts. */
function takeTimings(tab: Page): Promise<Timing[]> {
  return tab.evaluate(() => {
    const origin = Date.now() - performance.now();
    const entries = performance.getEntriesByType("resource");
    performance.clearResourceTimings();
    return entries.map(({ name, startTime, duration }) => ({
      url: name,
      start: origin + startTime,
      end: origin + startTime + duration,
    }));
  });
}
