// `startDevCluster` with a file of buckets. Each test starts its own cluster.

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect, json } from "../src/node.ts";
import { type DevClusterOptions, startDevCluster } from "../src/testing.ts";

const RULE = `export const examples = [{ qty: 1 }, { qty: 2 }];
export const merge = (a, b) => ({ qty: Math.max(a.qty, b.qty) });
export function validate(next) { if (next.qty > 100) throw new Error("at most 100"); }
`;

/** Its name has a space, which a URL encodes. */
function folderWith(t: TestContext, files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), "rejoin fixture-"));
  t.after(() => rmSync(folder, { recursive: true }));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content);
  return folder;
}

async function startAndStop(options: DevClusterOptions): Promise<void> {
  await (await startDevCluster(options)).stop();
}

test("a deployed script merges and validates at every node", async (t) => {
  const folder = folderWith(t, { "buckets.toml": '[orders]\nrules = "orders.js"\n', "orders.js": RULE });
  const cluster = await startDevCluster({ deploy: pathToFileURL(join(folder, "buckets.toml")) });
  t.after(() => cluster.stop());
  assert.equal(cluster.nodes.length, 3);
  for (const node of cluster.nodes) {
    const client = await connect({ nodes: node, discover: false, timeoutMs: 60_000 });
    t.after(() => client.close());
    const orders = client.bucket("orders", json<{ qty: number }>());
    await orders.put(node, { qty: 50 });
    await orders.put(node, { qty: 1 });
    const read = await orders.get(node);
    assert.deepEqual(read.kind === "value" && read.value, { qty: 50 });
    await assert.rejects(orders.put(node, { qty: 101 }), /at most 100/);
  }
});

test("a bad file fails the start with the deploy's error", async (t) => {
  const file = join(folderWith(t, { "buckets.toml": '[orders]\ntll = "1d"\n' }), "buckets.toml");
  for (const deploy of [file, pathToFileURL(file).href]) {
    await assert.rejects(startAndStop({ deploy }), /did not start: .*buckets\.toml:\d+: .*did you mean `ttl`\?$/);
  }
});

test("a missing binary is not blamed on the file", async (t) => {
  const folder = folderWith(t, { "buckets.toml": "[orders]\n" });
  const options = { binary: join(folder, "rejoin"), deploy: join(folder, "buckets.toml") };
  await assert.rejects(startAndStop(options), /did not start; set REJOIN to the path/);
});

test("nothing is created in the folder that REJOIN_DATA names", async (t) => {
  const folder = folderWith(t, { "buckets.toml": "[orders]\n" });
  const environment = process.env;
  process.env = { ...environment, REJOIN_DATA: folder };
  t.after(() => {
    process.env = environment;
  });
  await startAndStop({ deploy: join(folder, "buckets.toml") });
  assert.deepEqual(readdirSync(folder), ["buckets.toml"]);
});
