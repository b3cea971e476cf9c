// Does in Chromium what docs/devices.md tells its reader to do in a browser. .ci/guide calls it between that page's blocks.
//
// usage: node guide.ts STEP
//
// The page under test is the one that the guide has written and is serving. Each step starts with new browser profiles,
// and with the to-dos that the earlier steps have left in the cluster.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { chromium, type Page } from "playwright-core";

const WAIT_MS_MAX = 120_000;

await using browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });

async function openDevice(user = "anna"): Promise<Page> {
  const page = await browser.newPage();
  page.setDefaultTimeout(WAIT_MS_MAX);
  page.on("dialog", (dialog) => dialog.accept(user));
  page.on("pageerror", (error) => {
    console.error(error);
    process.exitCode = 1;
  });
  await page.goto("http://127.0.0.1:8000");
  await page.getByText("unsent").waitFor();
  return page;
}

async function add(page: Page, title: string): Promise<void> {
  await page.getByRole("textbox").fill(title);
  await page.keyboard.press("Enter");
}

function toggle(page: Page, title: string): Promise<void> {
  return page.getByRole("listitem").filter({ hasText: title }).click();
}

/** Waits until the elements have exactly these texts, in any order. */
async function shows(page: Page, selector: string, ...texts: string[]): Promise<void> {
  const read = async () => (await page.locator(selector).allInnerTexts()).sort();
  const deadline = performance.now() + WAIT_MS_MAX;
  while (performance.now() < deadline && !isDeepStrictEqual(await read(), texts.toSorted())) await sleep(100);
  assert.deepEqual(await read(), texts.toSorted());
}

const steps: Record<string, () => Promise<void>> = {
  async merge() {
    const [phone, laptop] = [await openDevice(), await openDevice()];
    await add(laptop, "Tea");
    await shows(phone, "li", "Tea");
    await phone.context().setOffline(true);
    await toggle(phone, "Tea");
    await add(phone, "Milk");
    await add(laptop, "Jam");
    await shows(phone, "li", "✓ Tea", "Milk");
    await shows(laptop, "li", "Tea", "Jam");
    await phone.context().setOffline(false);
    for (const page of [phone, laptop]) await shows(page, "li", "✓ Tea", "Milk", "Jam");
  },

  async refusal() {
    const page = await openDevice();
    await add(page, "x".repeat(41));
    await page.getByRole("button", { name: /^Not saved: x{41} .*a title may have 40 characters/ }).click();
    await shows(page, "button");
    await shows(page, "li", "✓ Tea", "Milk", "Jam");
  },

  async query() {
    const [phone, laptop] = [await openDevice(), await openDevice()];
    await shows(phone, "#open", "Open: Jam, Milk");
    await add(laptop, "Lemons");
    await shows(phone, "#open", "Open: Jam, Lemons, Milk");
    await phone.context().setOffline(true);
    await toggle(phone, "Jam");
    await toggle(phone, "Tea");
    await shows(phone, "#open", "Open: Lemons, Milk, Tea");
    await phone.context().setOffline(false);
    await shows(laptop, "#open", "Open: Lemons, Milk, Tea");
  },

  async reload() {
    const page = await openDevice();
    await page.evaluate(() => navigator.serviceWorker.ready);
    await shows(page, "#open", "Open: Lemons, Milk, Tea");
    await page.context().setOffline(true);
    await toggle(page, "Milk");
    await page.getByText("1 unsent").waitFor();
    await page.reload();
    await shows(page, "#open", "Open: Lemons, Tea");
    await page.getByText("1 unsent").waitFor();
    await page.context().setOffline(false);
    await shows(page, "#status", "0 unsent.");
  },

  async login() {
    await add(await openDevice("ben"), "Coffee");
    await shows(await openDevice("ben"), "li", "Coffee");
    await shows(await openDevice("anna"), "li", "Tea", "✓ Milk", "✓ Jam", "Lemons");
  },
};

const step = steps[process.argv[2] ?? ""] ?? assert.fail(`the steps are ${Object.keys(steps).join(", ")}`);
await step();
