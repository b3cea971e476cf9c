// Two users share one cart, in Chromium, against a real three-node cluster that checks their tokens.
//
// CHROMIUM is the path of the browser. With SCREENSHOTS set to a folder, the test leaves pictures there.

import assert from "node:assert/strict";
import { after, afterEach, beforeEach, test } from "node:test";
import { decodeJwt, generateKeyPair, SignJWT } from "jose";
import { chromium, type Page } from "playwright-core";
import { startShop } from "./src/shop.ts";
import { PRODUCTS } from "./web/products.ts";
import type { Cart } from "./web/view.ts";

const WAIT_MS_MAX = 120_000;

const shop = await startShop(0);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
const token = await (await fetch(`${shop.url}/tokens/anna`, { method: "POST" })).text();
const keys = `${shop.settings.node}/v1/buckets/shop-carts/keys`;
const cartUrl = `${keys}/household:${shop.settings.household}%2Fcart`;
const authorization = `Bearer ${token}`;

beforeEach(async () => assert.equal((await save({})).status, 200));
afterEach(() => Promise.all(browser.contexts().map((context) => context.close())));
after(async () => {
  await browser.close();
  await shop.stop();
});

/** Replaces the cart as Anna, without the page. */
async function save(to: Cart): Promise<Response> {
  const read = await fetch(cartUrl, { headers: { authorization } });
  const context = read.headers.get("rejoin-context") ?? "";
  return fetch(cartUrl, {
    method: "PATCH",
    headers: { authorization, "rejoin-context": context, "idempotency-key": crypto.randomUUID() },
    body: JSON.stringify({ from: await read.json(), to }),
  });
}

async function storedCart(): Promise<unknown> {
  return (await fetch(cartUrl, { headers: { authorization } })).json();
}

async function reasonOf(response: Response): Promise<string> {
  return `${response.status} ${((await response.json()) as { reason: string }).reason}`;
}

/** Each device has a browser profile of its own. */
async function openDevice(user: string, viewport = { width: 1024, height: 560 }): Promise<Page> {
  const page = await browser.newPage({ viewport });
  page.setDefaultTimeout(WAIT_MS_MAX);
  await page.goto(`${shop.url}/?user=${user}`);
  await page.getByText("Nothing in it yet.").waitFor();
  return page;
}

async function click(page: Page, ...names: string[]): Promise<void> {
  for (const name of names) await page.getByRole("button", { name }).click();
}

/** Waits until the page has this status and exactly these lines in its cart. */
async function shows(page: Page, status: string, lines: string[]): Promise<void> {
  const selector = "#status, #lines td:first-child";
  const expected = [status, ...lines];
  try {
    await page.waitForFunction(
      ({ selector, text }) => Array.from(document.querySelectorAll(selector), (e) => e.textContent).join() === text,
      { selector, text: expected.join() },
    );
  } catch (error) {
    assert.deepEqual(await page.locator(selector).allTextContents(), expected);
    throw error;
  }
}

test("additions and removals of two users who were both offline are merged", async () => {
  const anna = await openDevice("anna");
  const ben = await openDevice("ben");
  await click(anna, "Add Milk", "Add Bread");
  for (const page of [anna, ben]) await shows(page, "Saved", ["1 × Bread", "1 × Milk"]);

  for (const page of [anna, ben]) await page.getByLabel("Work offline").check();
  await click(anna, "Remove Bread", "Add Coffee", "Add Eggs");
  await click(ben, "Remove Milk", "Add Eggs", "Add Eggs");
  await shows(anna, "Offline, 3 not saved", ["1 × Coffee", "1 × Eggs", "1 × Milk"]);
  await shows(ben, "Offline, 3 not saved", ["1 × Bread", "2 × Eggs"]);
  assert.deepEqual(await storedCart(), { bread: 1, milk: 1 });

  await ben.getByLabel("Work offline").uncheck();
  await shows(ben, "Saved", ["1 × Bread", "2 × Eggs"]);
  await anna.getByLabel("Work offline").uncheck();
  for (const page of [anna, ben]) await shows(page, "Saved", ["1 × Coffee", "2 × Eggs"]);
  assert.deepEqual(await storedCart(), { coffee: 1, eggs: 2 });
});

test("an edit that breaks the budget after a merge is shown until it is dismissed, and holds up no other", async () => {
  const anna = await openDevice("anna");
  const ben = await openDevice("ben", { width: 375, height: 760 });
  await anna.getByLabel("Work offline").check();
  await click(anna, "Add Eggs", "Add Cheese", "Add Milk");
  await shows(anna, "Offline, 3 not saved", ["1 × Cheese", "1 × Eggs", "1 × Milk"]);
  await click(ben, "Add Coffee", "Add Coffee");
  await shows(ben, "Saved", ["2 × Coffee"]);

  await anna.getByLabel("Work offline").uncheck();
  for (const page of [anna, ben]) await shows(page, "Saved", ["2 × Coffee", "1 × Eggs", "1 × Milk"]);
  await anna.reload();
  await anna.getByText("the cart would cost more than €30", { exact: true }).waitFor();
  assert.deepEqual(await anna.locator(".refusal td").allTextContents(), ["Cheese", "0 → 1"]);
  assert.equal(await ben.locator(".refusal").count(), 0);

  for (const [name, page] of Object.entries(process.env.SCREENSHOTS ? { anna, ben } : {})) {
    await page.screenshot({ path: `${process.env.SCREENSHOTS}/cart-${name}.png`, fullPage: true });
  }

  await click(anna, "Dismiss");
  await anna.locator(".refusal").waitFor({ state: "detached" });
  assert.deepEqual(await storedCart(), { coffee: 2, eggs: 1, milk: 1 });
});

test("the page opens without a network, and keeps its edits until the network returns", async () => {
  const page = await openDevice("anna");
  await page.evaluate(() => navigator.serviceWorker.ready);
  await page.context().setOffline(true);
  await click(page, "Add Apples");
  await shows(page, "Offline, 1 not saved", ["1 × Apples"]);

  await page.reload();
  await click(page, "Add Milk");
  await shows(page, "Offline, 2 not saved", ["1 × Apples", "1 × Milk"]);
  assert.deepEqual(await storedCart(), {});

  await page.context().setOffline(false);
  await shows(page, "Saved", ["1 × Apples", "1 × Milk"]);
  assert.deepEqual(await storedCart(), { apples: 1, milk: 1 });
});

test("the cluster admits only the shop's tokens, and only to their household", async () => {
  const { privateKey } = await generateKeyPair("ES256");
  const forged = await new SignJWT(decodeJwt(token)).setProtectedHeader({ alg: "ES256" }).sign(privateKey);
  const asForger = await fetch(cartUrl, { headers: { authorization: `Bearer ${forged}` } });
  assert.equal(await reasonOf(asForger), "401 INVALID_TOKEN");
  assert.equal((await fetch(cartUrl)).status, 401);
  const neighbour = await fetch(`${keys}/household:other%2Fcart`, { headers: { authorization } });
  assert.equal(await reasonOf(neighbour), "403 NOT_PERMITTED");
});

test("the validator and the page agree on how much of each product fits the budget", async () => {
  for (const { sku, cents } of PRODUCTS) {
    const most = Math.floor(3000 / cents);
    assert.equal((await save({ [sku]: most })).status, 200, sku);
    assert.match(await reasonOf(await save({ [sku]: most + 1 })), /REFUSED_BY_VALIDATOR/, sku);
  }
});
