// The package as a bundler sees it, in Chromium, against a real cluster. CHROMIUM is the path of the browser.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, test } from "node:test";
import { build } from "esbuild";
import { chromium } from "playwright-core";
import { startDevCluster } from "../src/testing.ts";

/** The globals of the page. */
declare const rejoin: typeof import("../src/web.ts");
declare const client: import("../src/web.ts").Client;

const site = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
await once(site, "listening");
const origin = `http://127.0.0.1:${(site.address() as AddressInfo).port}`;
const cluster = await startDevCluster({ corsOrigins: [origin] });
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });
after(async () => {
  await browser.close();
  site.close();
  await cluster.stop();
});

const stdin = { contents: 'export * from "rejoin-client"', resolveDir: process.cwd() };
const { outputFiles } = await build({ stdin, bundle: true, globalName: "rejoin", write: false });
const page = await browser.newPage();
await page.goto(origin, { timeout: 120_000 });
await page.addScriptTag({ content: outputFiles[0]!.text });
await page.evaluate(async (nodes) => {
  Object.assign(globalThis, { client: await rejoin.connect({ nodes, timeoutMs: 20_000 }) });
}, cluster.nodes);

test("a page pushes a resolver, makes a conflict with a batch, and sees it merged", { timeout: 300_000 }, async () => {
  const wasm = [...readFileSync(new URL("../../../plugins/bin/max.wasm", import.meta.url))];
  const seen = await page.evaluate(async (wasm) => {
    const { digest } = await client.pushPlugin(Uint8Array.from(wasm));
    await client.createBucket("scores", { resolver: digest });
    const scores = client.bucket("scores", rejoin.json<number>());
    const events = (await scores.watch())[Symbol.asyncIterator]();
    await scores.batchPut([7, 3].map((value) => ({ key: "best", value })));
    const read = await scores.get("best");
    const { key } = (await events.next()).value;
    return { key, value: read.kind === "value" && read.value, isBound: (await scores.resolver())?.digest === digest };
  }, wasm);
  assert.deepEqual(seen, { key: "best", value: 7, isBound: true });
});

test("a page can read the reason and the outcome of a refusal", async () => {
  const seen = await page.evaluate(() =>
    client
      .bucket("nowhere", rejoin.text)
      .put("k", "v")
      .catch(({ name, reason, outcome }) => [name, reason, outcome]),
  );
  assert.deepEqual(seen, ["RefusedError", "NO_SUCH_BUCKET", "not-stored"]);
});

test("a put of a page that knows that it is offline is not stored", async () => {
  await page.context().setOffline(true);
  const seen = await page.evaluate(async () => {
    const scores = client.bucket("scores", rejoin.text);
    const { name } = await scores.get("k", { timeoutMs: 1_000 }).catch((error) => error);
    return [name, await scores.put("k", "1", { timeoutMs: 1_000 }).catch(({ outcome }) => outcome)];
  });
  assert.deepEqual(seen, ["UnavailableError", "not-stored"]);
});
