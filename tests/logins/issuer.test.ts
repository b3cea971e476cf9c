// Three real nodes take their keys from a real OpenID provider, through rotations and outages.
//
// The steps share one cluster, and each starts from where the last one ended. REJOIN is the path of the binary.

import assert from "node:assert/strict";
import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { globSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { AUDIENCE, LoginService, newKey } from "./provider.ts";

const REJOIN = process.env.REJOIN || "rejoin";
const WAIT_MS_MAX = 120_000;
/** A node fetches keys at most every 10 s. The rest allows for the time that it takes to finish a fetch. */
const FETCH_PAUSE_MS = 12_000;
const ADMITTED = "200 milk";

const folder = mkdtempSync(join(tmpdir(), "rejoin-issuer-"));
const operator = JSON.parse(execFileSync(REJOIN, ["token", "new", "operator", "--json"], { encoding: "utf8" }));
const login = new LoginService();
const [first, second, third] = await Promise.all([newKey("RS256"), newKey("ES256"), newKey("EdDSA")]);
const tokens = { first: "", second: "", third: "" };
let cluster: ChildProcess | undefined;
let nodes: string[] = [];

before(async () => {
  await login.start();
  login.useKeys(first);
  const access = `
    [callers.operator]
    admin = true
    tokens = [{ sha256 = "${operator.sha256}" }]

    [issuers.app]
    issuer = "${login.url}"
    keys_url = "${login.url}/jwks"
    require = { aud = "${AUDIENCE}" }
    grants = [
      { bucket = "lists", collection = "user:{sub}", may = ["read"] },
      { bucket = "lists", collection = "team:{teams}", may = ["read"] },
    ]`;
  writeFileSync(join(folder, "access.toml"), access, { mode: 0o600 });
  await startCluster();

  const env = { ...process.env, REJOIN_SERVER: nodes[0], REJOIN_TOKEN: operator.token };
  // Not synchronously: the provider runs in this process, and must be able to answer the nodes.
  const rejoin = (...words: string[]) => promisify(execFile)(REJOIN, [...words, "--timeout=1m"], { env });
  await rejoin("bucket", "create", "lists", "--collection-separator=/");
  for (const owner of ["user:anna", "user:ben", "team:7"]) await rejoin("put", "lists", `${owner}/weekly`, "milk");
  await untilAdmitted(operator.token);
});

after(async () => {
  await stopCluster();
  await login.stop();
  rmSync(folder, { recursive: true });
});

async function startCluster(): Promise<void> {
  const child = spawn(REJOIN, ["dev", "--port=0", "--json", "--data", join(folder, "data")], {
    env: { ...process.env, REJOIN_ACCESS_FILE: join(folder, "access.toml") },
    stdio: ["ignore", "pipe", "inherit"],
  });
  cluster = child;
  const { value: line } = await createInterface(child.stdout)[Symbol.asyncIterator]().next();
  nodes = JSON.parse(line ?? assert.fail("the cluster did not start")).urls;
  assert.equal(nodes.length, 3);
}

async function stopCluster(): Promise<void> {
  if (cluster?.kill()) await once(cluster, "exit");
}

/** What each node answers to a get: the status, and the value or the reason. */
function answers(token: string, collection = "user:anna"): Promise<string[]> {
  return Promise.all(
    nodes.map(async (node) => {
      const response = await fetch(`${node}/v1/buckets/lists/keys/${collection}%2Fweekly`, {
        headers: { authorization: `Bearer ${token}` },
      });
      return `${response.status} ${response.ok ? await response.text() : (await response.json()).reason}`;
    }),
  );
}

async function assertAnswer(token: string, expected: string, collection?: string): Promise<void> {
  assert.deepEqual(await answers(token, collection), [expected, expected, expected]);
}

async function untilAdmitted(token: string): Promise<void> {
  const deadline = performance.now() + WAIT_MS_MAX;
  while (performance.now() < deadline && (await answers(token)).some((answer) => answer !== ADMITTED)) await sleep(200);
  await assertAnswer(token, ADMITTED);
}

async function untilFetchIsDue(): Promise<void> {
  while (performance.now() < login.lastFetch + FETCH_PAUSE_MS) await sleep(200);
}

test("an access token reaches the collections that its claims name, and an ID token none", async () => {
  const { access_token, id_token } = await login.logIn("anna");
  tokens.first = access_token;
  await assertAnswer(access_token, ADMITTED);
  await assertAnswer(access_token, ADMITTED, "team:7");
  await assertAnswer(access_token, "403 NOT_PERMITTED", "user:ben");
  // The same key has signed it, but for another audience.
  await assertAnswer(id_token, "401 INVALID_TOKEN");
});

test("a new key works at the first request, and the old one goes on working", async () => {
  await untilFetchIsDue();
  login.useKeys(second, first);
  tokens.second = (await login.logIn("anna")).access_token;
  await assertAnswer(tokens.second, ADMITTED);
  await assertAnswer(tokens.first, ADMITTED);
});

test("a token of a withdrawn key stops working after the next fetch", async () => {
  await untilFetchIsDue();
  login.useKeys(third, second);
  await assertAnswer(tokens.first, ADMITTED);

  tokens.third = (await login.logIn("anna")).access_token;
  await assertAnswer(tokens.third, ADMITTED);
  await assertAnswer(tokens.first, "401 INVALID_TOKEN");
  await assertAnswer(tokens.second, ADMITTED);
});

test("nodes that start while the issuer is down use the last keys that they fetched", async () => {
  await stopCluster();
  await login.stop();
  await startCluster();
  await untilAdmitted(operator.token);
  await assertAnswer(tokens.third, ADMITTED);
  await assertAnswer(tokens.first, "401 INVALID_TOKEN");
});

test("nodes that have kept no keys answer 503 until the issuer is back", async () => {
  await stopCluster();
  const kept = globSync(join(folder, "data/**/issuer-keys"));
  assert.equal(kept.length, 3);
  for (const path of kept) rmSync(path, { recursive: true });
  await startCluster();
  await untilAdmitted(operator.token);
  await assertAnswer(tokens.third, "503 NO_ISSUER_KEYS");

  await login.start();
  await untilAdmitted(tokens.third);
});
