// Two devices edit one note without a network, in Chromium, and a real three-node cluster merges them.
//
// The tests are the steps of one story. CHROMIUM is the path of the browser. With SCREENSHOTS set to a folder, the test
// leaves pictures there.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import * as Automerge from "@automerge/automerge";
import { chromium, type Page } from "playwright-core";
import { bytes, connect } from "rejoin-client";
import { Plugins } from "rejoin-client/proto/plugins";
import { startDevCluster } from "rejoin-client/testing";
import { BUCKET, NOTEBOOK, requireBucket } from "./src/resolver.ts";
import { buildSite } from "./src/site.ts";

const WAIT_MS_MAX = 120_000;
const MERGED_TEXT = "Passport\nTent, the small one\nStove\nMap";

const site = createServer().listen(0, "127.0.0.1");
await once(site, "listening");
const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
const cluster = await startDevCluster({
  deploy: new URL("buckets.toml", import.meta.url),
  corsOrigins: [origin],
  faults: true,
});
const client = await connect({ nodes: cluster.nodes, timeoutMs: 20_000 });
await requireBucket(client);
const notes = client.bucket(BUCKET, bytes);
site.on("request", await buildSite(client, cluster.nodes));
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
const laptop = await openDevice({ width: 1024, height: 480 });
const phone = await openDevice({ width: 375, height: 640 });

after(async () => {
  await browser.close();
  site.close().closeAllConnections();
  await cluster.stop();
});

test("a note of one device appears on the other", async () => {
  await laptop.getByRole("button", { name: "New note" }).click();
  await laptop.locator("#title:focus").fill("Packing list");
  await laptop.getByLabel("Text").fill("Tent\nStove");
  for (const device of [phone, laptop]) await shows(device, "Synced", "Tent\nStove");
});

test("without a network both devices edit, and keep their edits over a restart", async () => {
  site.close().closeAllConnections();
  for (const device of [laptop, phone]) await device.context().setOffline(true);
  await laptop.getByLabel("Text").fill("Passport\nTent\nStove");
  await phone.getByLabel("Text").fill("Tent, the small one\nStove");
  await shows(phone, "Offline, 1 to upload", "Tent, the small one\nStove");
  await phone.reload();
  await shows(phone, "Offline, 1 to upload", "Tent, the small one\nStove");
  await screenshot(phone, "phone");
});

test("two tabs of one device are merged without a network", async () => {
  const tab = await laptop.context().newPage();
  await tab.goto(origin);
  await shows(tab, "Offline, 1 to upload", "Passport\nTent\nStove");
  await tab.getByLabel("Text").fill("Passport\nTent\nStove\nMap");
  await shows(laptop, "Offline, 1 to upload", "Passport\nTent\nStove\nMap");
  await tab.close();
});

test("the cluster's merge is the browser's, byte for byte", { timeout: WAIT_MS_MAX }, async () => {
  const [id, documents] = [new URL(laptop.url()).hash.slice(1), [await documentOf(laptop), await documentOf(phone)]];
  const mergedInBrowser = Buffer.from(await mergeIn(phone, id, documents));
  for (const document of documents) assert.notDeepEqual(mergedInBrowser, Buffer.from(document));

  await laptop.context().setOffline(false);
  await shows(laptop, "Synced", "Passport\nTent\nStove\nMap");
  await phone.context().setOffline(false);
  for (const device of [phone, laptop]) await shows(device, "Synced", MERGED_TEXT);

  // The phone uploaded its own document, without the laptop's edits: only a node can have made this one.
  let read = await notes.get(`${NOTEBOOK}/${id}`);
  // A busy node may stop a merge by its clock, and return the siblings.
  while (read.kind === "siblings") read = await setTimeout(200).then(() => notes.get(`${NOTEBOOK}/${id}`));
  assert.ok(read.kind === "value");
  assert.deepEqual(Buffer.from(read.value), mergedInBrowser);
  const fingerprint = createHash("sha256").update(read.value).digest("hex").slice(0, 12);
  for (const device of [phone, laptop]) await device.getByText(fingerprint).waitFor();
  await screenshot(laptop, "laptop");
});

test("when the nodes do not merge, the browsers do", async () => {
  await client.call(Plugins, (plugins, attempt) => plugins.pause({ bucket: BUCKET, isPaused: true }, attempt));
  const before = await laptop.locator("#fingerprint").textContent();
  await phone.getByLabel("Work offline").check();
  await phone.getByLabel("Text").fill(`Keys\n${MERGED_TEXT}`);
  await laptop.getByLabel("Text").fill(`${MERGED_TEXT}\nTorch`);
  await shows(phone, "Offline, 1 to upload", `Keys\n${MERGED_TEXT}`);
  await laptop.waitForFunction((old) => document.querySelector("#fingerprint")?.textContent !== old, before);
  await shows(laptop, "Synced", `${MERGED_TEXT}\nTorch`);
  await phone.getByLabel("Work offline").uncheck();
  for (const device of [phone, laptop]) await shows(device, "Synced", `Keys\n${MERGED_TEXT}\nTorch`);
  assert.equal((await notes.get(`${NOTEBOOK}/${new URL(laptop.url()).hash.slice(1)}`)).kind, "siblings");
});

test("a note that is too large and a value that is no note hold up no other note", async () => {
  const text = `Keys\n${MERGED_TEXT}\nTorch`;
  // Only the second is in the notebook.
  for (const name of [`${NOTEBOOK}2`, NOTEBOOK])
    await notes.put(`${name}/0 is no note`, new TextEncoder().encode("garbage"));
  await shows(phone, "Synced, but 1 failed", text);
  // It comes first in the device's store.
  await storeNote(laptop, "0 is large", largeNote(), "");
  await laptop.getByLabel("Text").fill(`${text}\nRope`);
  await shows(phone, "Synced, but 1 failed", `${text}\nRope`);
  await shows(laptop, "Synced, but 2 failed", `${text}\nRope`);
});

test("a note with the context of another key is uploaded, with a node cut off", async () => {
  const document = Automerge.save(Automerge.from({ title: "Moved", body: "", createdAt: 0 }));
  const { context } = await notes.put("moved", document);
  await cluster.isolate("n1");
  await storeNote(phone, "moved", document, context);
  await phone.getByLabel("Text").fill("Tent");
  await laptop.getByRole("link", { name: "Moved" }).waitFor();
  await shows(laptop, "Synced, but 2 failed", "Tent");
});

/** Puts an edited note into the device's store, unnoticed by the page. */
function storeNote(page: Page, id: string, document: Uint8Array, context: string): Promise<void> {
  return page.evaluate(
    async ({ id, base64, context }) => {
      const opening = indexedDB.open("notes");
      await new Promise((resolve) => (opening.onsuccess = resolve));
      const document = Uint8Array.fromBase64(base64);
      const transaction = opening.result.transaction("notes", "readwrite");
      transaction.objectStore("notes").put({ id, document, context, edits: 1, editsUploaded: 0 });
      await new Promise((resolve) => (transaction.oncomplete = resolve));
    },
    { id, base64: Buffer.from(document).toString("base64"), context },
  );
}

function largeNote(): Buffer {
  const image = new Uint8Array(randomBytes(1_200_000));
  return Buffer.from(Automerge.save(Automerge.from({ title: "Photo", body: "", createdAt: 0, image })));
}

async function openDevice(viewport: { width: number; height: number }): Promise<Page> {
  const device = await browser.newContext({ viewport });
  device.setDefaultTimeout(WAIT_MS_MAX);
  device.on("weberror", (error) => assert.fail(error.error()));
  const page = await device.newPage();
  await page.goto(origin);
  await page.evaluate(() => navigator.serviceWorker.ready);
  return page;
}

async function shows(page: Page, status: string, text: string): Promise<void> {
  await page.waitForFunction(
    ([status, text]) =>
      document.querySelector("#status")?.textContent === status && document.querySelector("textarea")?.value === text,
    [status, text],
  );
}

/** The bytes of the device's only note. */
function documentOf(page: Page): Promise<number[]> {
  return page.evaluate(async () => {
    const opening = indexedDB.open("notes");
    await new Promise((resolve) => (opening.onsuccess = resolve));
    const reading = opening.result.transaction("notes").objectStore("notes").getAll();
    await new Promise((resolve) => (reading.onsuccess = resolve));
    return [...reading.result[0].document];
  });
}

/** Calls the application's own resolver module in the page. */
function mergeIn(page: Page, id: string, documents: number[][]): Promise<number[]> {
  return page.evaluate(
    async ({ module, id, documents }) => {
      const merge = await (await import(module)).loadResolver(await (await fetch("/config.json")).json());
      return [
        ...merge(
          id,
          documents.map((document) => Uint8Array.from(document)),
        ),
      ];
    },
    { module: "/resolver.js", id, documents },
  );
}

async function screenshot(page: Page, name: string): Promise<void> {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/notes-${name}.png` });
}

test("without its bucket, the application says what to run", async (t) => {
  const empty = await startDevCluster();
  t.after(() => empty.stop());
  const other = await connect({ nodes: empty.nodes, timeoutMs: 20_000 });
  t.after(() => other.close());
  await assert.rejects(requireBucket(other), /no bucket notes; run `rejoin deploy buckets.toml`/);
});
