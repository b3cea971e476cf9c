// The console of a cluster with an access file: tokens, and roles that are missing.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { checkPage, press, see, setUp } from "./browser.js";
import { Cluster } from "./cluster.js";

const newToken = (name) => JSON.parse(execFileSync(process.env.REJOIN, ["token", "new", name, "--json"]));
const [admin, reader] = [newToken("admin"), newToken("reader")];
const ADMIN = `[callers.admin]\nadmin = true\ntokens = [{ sha256 = "${admin.sha256}" }]\n`;
const READER = `[callers.reader]\ngrants = [{ bucket = "notes", may = ["read"] }]\ntokens = [{ sha256 = "${reader.sha256}" }]\n`;

const cluster = Object.assign(new Cluster(), { token: admin.token });
const open = setUp(cluster, { nodes: 2, access: ADMIN + READER });

test("a_token_is_asked_for_and_a_missing_role_is_named", async (t) => {
  for (const bucket of ["notes", "secrets"]) await cluster.call("Buckets/Create", { bucket });
  const page = await open(t, "inbox?bucket=notes", { expectedErrors: /status of 40[13]/ });
  const signIn = async (token) => {
    await page.getByLabel("Token").fill(token);
    await press(page, "Sign in");
  };
  await signIn("rejoin-wrong");
  await see(page.getByRole("alert"), "does not know the token");
  await checkPage(page, "sign-in");

  await signIn(reader.token);
  await see(page, "Watching 2 nodes");
  await cluster.put("notes", "plan", "a", "b");
  await page.getByRole("button", { name: /^plan/ }).click();
  await press(page, "Start from A");
  await press(page, "Replace 2 siblings");
  await see(page, "This needs the role write in the bucket notes.");
  assert.equal((await cluster.get("notes", "plan")).length, 2);
  assert.deepEqual(await page.evaluate(() => [localStorage.length, document.cookie]), [0, ""]);

  await page.getByRole("link", { name: "Buckets" }).click();
  await page.getByRole("link", { name: "notes" }).waitFor();
  assert.equal(await page.getByText("secrets").count(), 0);

  await cluster.writeAccess(ADMIN);
  await see(page, "Your token is no longer accepted");
  await signIn(admin.token);
  await see(page, "secrets");
  await page.goto(new URL("#/plugins?bucket=secrets", page.url()).href);
  await page.getByLabel("Source").fill("// A draft, which signing out removes.");
  await press(page, "Sign out");
  await page.getByLabel("Token").waitFor();
  assert.equal(await page.evaluate(() => sessionStorage.length), 0);
});
