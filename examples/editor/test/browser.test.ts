// Two people type through a partition, in Chromium, at two Hocuspocus servers on a real three-node cluster.
//
// The tests are the steps of one story. CHROMIUM is the path of the browser. With SCREENSHOTS set to a folder, the test
// leaves pictures there.

import assert from "node:assert/strict";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { chromium, type Locator, type Page } from "playwright-core";
import { type Bucket, bytes, connect } from "rejoin-client";
import { applyUpdate, Doc } from "yjs";
import { BUCKET, Deployment } from "../src/deployment.ts";
import { createSite } from "../src/site.ts";
import { eventually, WAIT_MS_MAX } from "./waiting.ts";

const DOCUMENT = "trip";
const START = "Saturday\nSunday";
const SATURDAY = "Saturday: train to Tromsø, then the ferry";
const SUNDAY = "Sunday: walk to the lighthouse";
const WHOLE_TEXT = `${SATURDAY} at noon 🚢\n${SUNDAY} and back`;

const deployment = await Deployment.start();
const site = (await createSite(deployment)).listen(0, "127.0.0.1");
await once(site, "listening");
const clients = await Promise.all(
  deployment.cluster.nodes.map((nodes) => connect({ nodes, discover: false, timeoutMs: WAIT_MS_MAX })),
);
const buckets = clients.map((client) => client.bucket(BUCKET, bytes));
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
const anna = await openPage();
const bert = await openPage();

after(async () => {
  await browser.close();
  site.close().closeAllConnections();
  for (const client of clients) client.close();
  await deployment.stop();
});

test("what is typed at one server appears at the other", async () => {
  await editor(anna, "A").pressSequentially(START);
  await shows(bert, START, START);
  await isStored([START, START, START]);
});

test("during a partition both keep typing, and each side stores its own text", async () => {
  await anna.getByRole("button", { name: "Cut the network" }).click();
  await anna.getByText("Partitioned").waitFor();
  await editor(anna, "A").press("Control+Home");
  await editor(anna, "A").press("End");
  await editor(bert, "B").press("Control+End");
  await Promise.all([
    anna.keyboard.type(SATURDAY.slice("Saturday".length), { delay: 20 }),
    bert.keyboard.type(SUNDAY.slice("Sunday".length), { delay: 20 }),
  ]);
  const left = `${SATURDAY}\nSunday`;
  const right = `Saturday\n${SUNDAY}`;
  await isStored([left, left, right]);
  for (const page of [anna, bert]) await shows(page, left, right);
  await anna.getByText("The texts differ").waitFor();
  await screenshot(anna, "partitioned");
});

test("they type on while it heals, and converge", async () => {
  await Promise.all([
    anna.keyboard.type(" at noon 🚢", { delay: 100 }),
    bert.keyboard.type(" and back", { delay: 100 }),
    deployment.setPartitioned(false),
  ]);
  for (const page of [anna, bert]) await shows(page, WHOLE_TEXT, WHOLE_TEXT);
  await anna.getByText("The texts are the same").waitFor();
  await anna.getByText("Linked").waitFor();
  await isStored([WHOLE_TEXT, WHOLE_TEXT, WHOLE_TEXT]);
  await screenshot(anna, "healed");
});

test("after a crash of both servers a new visitor gets the whole document", async () => {
  // An open page would bring its own copy.
  for (const page of [anna, bert]) await page.close();
  await deployment.stopServers("SIGKILL");
  await deployment.startServers();
  await shows(await openPage(), WHOLE_TEXT, WHOLE_TEXT);
});

test("the button also heals", async () => {
  await deployment.setPartitioned(true);
  const page = await openPage();
  await page.getByRole("button", { name: "Heal the network" }).click();
  await editor(page, "B").press("Control+End");
  await page.keyboard.type("!");
  await shows(page, `${WHOLE_TEXT}!`, `${WHOLE_TEXT}!`);
});

test("the servers stop cleanly while editors are connected", async () => {
  assert.deepEqual(await deployment.stopServers("SIGTERM"), [0, 0]);
});

async function openPage(): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 1024, height: 340 } });
  page.setDefaultTimeout(WAIT_MS_MAX);
  page.on("pageerror", (error) => assert.fail(error));
  await page.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/#${DOCUMENT}`);
  await page.getByText("Connected", { exact: true }).nth(1).waitFor();
  return page;
}

function editor(page: Page, server: "A" | "B"): Locator {
  return page.getByRole("textbox", { name: `Editor at Server ${server}` });
}

function shows(page: Page, atA: string, atB: string): Promise<void> {
  const textAt = async (server: "A" | "B") =>
    (await editor(page, server).locator(".cm-line").allTextContents()).join("\n");
  return eventually(async () => assert.deepEqual([await textAt("A"), await textAt("B")], [atA, atB]));
}

/** Waits until the three nodes return these texts. */
function isStored(texts: string[]): Promise<void> {
  return eventually(async () => assert.deepEqual(await Promise.all(buckets.map(storedText)), texts));
}

/** Of the view, which is one value: only the node can have merged it. */
async function storedText(bucket: Bucket<Uint8Array>): Promise<string> {
  const read = await bucket.get(DOCUMENT);
  assert.ok(read.kind === "value", read.kind);
  const document = new Doc();
  applyUpdate(document, read.value);
  return document.getText("text").toString();
}

async function screenshot(page: Page, name: string): Promise<void> {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/editor-${name}.png` });
}
