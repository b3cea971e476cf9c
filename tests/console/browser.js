// Headless Chromium with the console in it, and the checks that every page must pass.
//
// Invariant: a test fails if its page logs an error that the test did not expect, violations of the content security policy
// included.

import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before } from "node:test";
import { fileURLToPath } from "node:url";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { TIMEOUT_MS } from "./cluster.js";

const DESKTOP = { width: 1200, height: 760 };
const PHONE = { width: 360, height: 740 };
const VARIANTS = [
  { name: "phone", viewport: PHONE, colorScheme: "light" },
  { name: "dark", viewport: DESKTOP, colorScheme: "dark" },
  { name: "light", viewport: DESKTOP, colorScheme: "light" },
];

/** Starts the cluster and a browser for the tests of a file. Returns the function that opens the console in a test. */
export function setUp(cluster, options) {
  let browser;
  before(async () => {
    await cluster.start(options);
    browser = await chromium.launch({
      executablePath: process.env.CHROMIUM,
      args: ["--disable-gpu"],
      timeout: TIMEOUT_MS,
    });
  });
  after(async () => {
    await browser?.close();
    await cluster.stop();
  });
  return async (test, route, { expectedErrors, prepare, url = cluster.urls[0] } = {}) => {
    const page = await browser.newPage({ viewport: DESKTOP });
    page.setDefaultTimeout(TIMEOUT_MS);
    const errors = new Set();
    page.on("pageerror", (error) => errors.add(error.stack));
    page.on(
      "console",
      (line) =>
        line.type() === "error" &&
        !expectedErrors?.test(line.text()) &&
        errors.add(`${line.text()} ${line.location().url}`),
    );
    test.after(async () => {
      if (!test.passed) test.diagnostic(`${[...errors].join("\n")}\n${await page.locator("body").innerText()}`);
      await page.close();
      assert.deepEqual([...errors], []);
    });
    if (process.env.REJOIN_CONSOLE_SOURCE) await serveFromSource(page);
    await prepare?.(page);
    await page.goto(`${url}/console/#/${route}`);
    return page;
  };
}

/** Checks what the page shows now with axe and for horizontal scrolling: on a phone, in the dark and in the light scheme. */
export async function checkPage(page, name) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  for (const { viewport, colorScheme, name: variant } of VARIANTS) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    const folder = process.env.REJOIN_SCREENSHOTS;
    if (folder) await page.screenshot({ path: join(folder, `${name}-${variant}.png`), fullPage: true });
    const found = await page.evaluate(async () => {
      const { violations } = await window.axe.run({ resultTypes: ["violations"] });
      const wide = [document.documentElement, ...document.querySelectorAll("dialog")].filter(
        (box) => box.scrollWidth > box.clientWidth,
      );
      return [
        ...violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`)),
        ...wide.map((box) => `${box.tagName} scrolls horizontally`),
      ];
    });
    assert.deepEqual(found, [], `${name}, ${variant}`);
  }
}

export function card(page, title) {
  return page.locator(".card", { has: page.getByRole("heading", { name: title }) });
}

export function press(scope, name) {
  return scope.getByRole("button", { name, exact: true }).click();
}

/** Waits until the text is visible. */
export function see(scope, text) {
  return scope.getByText(text).first().waitFor();
}

/** The marked lines, each as its sign and its text without spaces. */
export async function markedLines(scope) {
  return (await scope.locator(".line.marked").allTextContents()).map((line) => line.replaceAll(" ", ""));
}

async function serveFromSource(page) {
  // Chromium takes an intercepted page for one from the internet, which may not ask the other members on loopback.
  await page.context().grantPermissions(["local-network-access"]);
  await page.route("**/console/**", (route) => {
    const file = new URL(route.request().url()).pathname.replace("/console/", "") || "index.html";
    return route.fulfill({ path: fileURLToPath(new URL(`../../src/server/console/${file}`, import.meta.url)) });
  });
}
