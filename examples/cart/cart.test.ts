// Two devices change one cart, in Chromium, against a real three-node cluster.
//
// CHROMIUM is the path of the browser. With SCREENSHOTS set to a folder, the test leaves pictures there.

import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { chromium, type Page } from "playwright-core";
import { bytes, connect } from "rejoin-client";
import { startDevCluster } from "rejoin-client/testing";
import { Carts, requireBucket } from "./src/carts.ts";
import { createShopServer } from "./src/server.ts";

const WAIT_MS_MAX = 120_000;

const cluster = await startDevCluster({ deploy: new URL("buckets.toml", import.meta.url), faults: true });
const client = await connect({ nodes: cluster.nodes, timeoutMs: 20_000 });
await requireBucket(client);
const carts = new Carts(client);
const server = (await createShopServer(carts)).listen(0, "127.0.0.1");
await once(server, "listening");
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });

after(async () => {
  await browser.close();
  server.close().closeAllConnections();
  client.close();
  await cluster.stop();
});

async function openDevice(id: string, viewport = { width: 1024, height: 560 }): Promise<Page> {
  const page = await browser.newPage({ viewport });
  page.setDefaultTimeout(WAIT_MS_MAX);
  await page.goto(`${url}/#${id}`);
  await shows(page, "Saved", []);
  return page;
}

async function click(page: Page, ...names: string[]): Promise<void> {
  for (const name of names) await page.getByRole("button", { name }).click();
}

/** Waits until the page has this status and exactly these lines in its cart. */
async function shows(page: Page, status: string, lines: string[]): Promise<void> {
  await page.waitForFunction(
    (expected) =>
      Array.from(document.querySelectorAll("#status, #lines td:first-child"), (cell) => cell.textContent).join() ===
      expected,
    [status, ...lines].join(),
  );
}

test("additions and removals of two devices are merged", async () => {
  const laptop = await openDevice("anna");
  const phone = await openDevice("anna", { width: 375, height: 760 });
  await click(laptop, "Add Milk", "Add Bread");
  await shows(phone, "Saved", ["1 × Bread", "1 × Milk"]);

  await laptop.getByLabel("Work offline").check();
  await click(laptop, "Remove Bread", "Add Coffee");
  await click(phone, "Remove Milk", "Add Eggs", "Add Eggs");
  await shows(laptop, "Offline, not saved", ["1 × Coffee", "1 × Milk"]);
  await shows(phone, "Saved", ["1 × Bread", "2 × Eggs"]);

  await laptop.getByLabel("Work offline").uncheck();
  for (const device of [laptop, phone]) await shows(device, "Saved", ["1 × Coffee", "2 × Eggs"]);
  assert.deepEqual(await laptop.locator("#merge td").allTextContents(), ["Eggs", "0 → 2", "Milk", "1 → 0"]);
  assert.deepEqual((await carts.load("anna")).items, { coffee: 1, eggs: 2 });

  for (const [name, page] of Object.entries(process.env.SCREENSHOTS ? { laptop, phone } : {})) {
    await page.screenshot({ path: `${process.env.SCREENSHOTS}/cart-${name}.png`, fullPage: true });
  }
});

test("a save whose answer is lost counts once, so its item can be removed", async () => {
  const page = await openDevice("ben");
  await page.route("**/api/carts/ben", async (route) => {
    await route.fetch();
    await route.abort();
  });
  await click(page, "Add Milk");
  while (!(await carts.load("ben")).items.milk) await shows(page, "Offline, not saved", ["1 × Milk"]);
  await click(page, "Add Eggs", "Remove Milk");
  await page.unrouteAll({ behavior: "wait" });
  await shows(page, "Saved", ["1 × Eggs"]);
  assert.deepEqual((await carts.load("ben")).items, { eggs: 1 });
});

test("a removed item stays removed beside a device that is twenty saves behind", async () => {
  const page = await openDevice("gus");
  await click(page, "Add Milk");
  await shows(page, "Saved", ["1 × Milk"]);
  await page.getByLabel("Work offline").check();
  let from = await carts.load("gus");
  for (let eggs = 1; eggs <= 20; eggs++) from = await carts.save("gus", { id: `save-${eggs}`, from, to: { eggs } });
  await click(page, "Add Milk", "Add Coffee");
  await shows(page, "Offline, not saved", ["1 × Coffee", "2 × Milk"]);
  await page.getByLabel("Work offline").uncheck();
  await shows(page, "Saved", ["1 × Coffee", "20 × Eggs"]);
});

test("a refused save is taken back, and holds up no later one", async () => {
  const page = await openDevice("emil");
  await click(page, "Add Milk");
  await shows(page, "Saved", ["1 × Milk"]);
  await page.getByLabel("offline").check();
  await client.bucket("shop-carts", bytes).delete("emil");
  await click(page, "Add Bread");
  await page.getByLabel("offline").uncheck();
  await shows(page, "A change was refused", []);
  await click(page, "Add Eggs");
  await shows(page, "Saved", ["1 × Eggs"]);
  assert.deepEqual((await carts.load("emil")).items, { eggs: 1 });
});

test("an idle page does not poll", async () => {
  const page = await browser.newPage();
  await page.clock.install();
  // A stream that stays silent, so that only a timer could cause a request.
  await page.route("**/events", () => {});
  await page.goto(`${url}/#ida`);
  await shows(page, "Saved", []);
  await page.evaluate("window.requests = 0; window.fetch = async () => requests++; undefined");
  await page.clock.runFor(60_000);
  assert.equal(await page.evaluate("requests"), 0);
});

test("a closed page ends its feed", { timeout: WAIT_MS_MAX }, async (context) => {
  const follow = context.mock.method(carts, "follow");
  const events = (await fetch(`${url}/api/carts/carl/events`)).body!.pipeThrough(new TextDecoderStream()).getReader();
  assert.match((await events.read()).value ?? "", /^data: changed\n\n/);
  await events.cancel();
  await assert.rejects(follow.mock.calls.find((call) => call.arguments[0] === "carl")!.result!);
});

test("the server refuses what is not a save", async () => {
  const save = { id: "first", from: { items: {}, context: "" }, to: { milk: 1 } };
  assert.equal((await fetch(`${url}/api/carts/hana`, { method: "PATCH", body: JSON.stringify(save) })).status, 200);
  const wrong = [
    { to: { milk: -1 } },
    { to: { gold: 1 } },
    { to: [] },
    { from: null },
    { from: { items: { eggs: 1 }, context: "AAAA" } },
    { id: "" },
  ];
  for (const body of ["{", "null", ...wrong.map((fields) => JSON.stringify({ ...save, ...fields }))]) {
    assert.equal((await fetch(`${url}/api/carts/dora`, { method: "PATCH", body })).status, 400, body);
  }
});

test("a page follows its cart again after a failed feed, with a node cut off", async (context) => {
  context.mock.method(carts, "follow", () => Promise.reject("the test fails this feed"), { times: 1 });
  const page = await openDevice("finn");
  await cluster.isolate("n1");
  for (const count of [1, 2]) {
    await carts.save("finn", { id: `save-${count}`, from: await carts.load("finn"), to: { milk: count } });
    await shows(page, "Saved", [`${count} × Milk`]);
  }
  await cluster.heal();
});

test("without its bucket, the application says what to run", async (t) => {
  const empty = await startDevCluster();
  t.after(() => empty.stop());
  const other = await connect({ nodes: empty.nodes, timeoutMs: 20_000 });
  t.after(() => other.close());
  await assert.rejects(requireBucket(other), /no bucket shop-carts; run `rejoin deploy buckets.toml`/);
});
