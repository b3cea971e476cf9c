// `run bench KEYSTROKES [TYPE...]`: what one keystroke costs a node's plugin, against the library's native load, merge and save.
//
// The plugin's time is that of its two calls for a put, `parse` and `resolve`, from the node's metrics. The native side loads
// and saves the library's usual format. Both take the best of several keystrokes. A type ends at the first size that fails.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { CLIENTS } from "./clients.js";
import { SEED } from "./random.js";
import { createBucket, NODES, send } from "./store.js";
import { Typist } from "./typist.js";

const SIZES = [10, 100, 1e3, 1e4, 2e4, 3e4, 5e4, 1e5, 2e5, 3e5, 4e5, 5e5, 6e5, 7e5, 1e6];
const SAMPLES = 7;
// The keystrokes that one of two writers types before they exchange updates, at least and as a share of the document.
const TURN_KEYSTROKES = 50;
const TURN_SHARE = 0.01;

const folder = mkdtempSync(join(tmpdir(), "rejoin-documents-"));
process.on("exit", () => rmSync(folder, { recursive: true, maxRetries: 5 }));
const [CLIENT, PEER, METRICS] = await freeAddresses(3);

async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const addresses = servers.map((server) => `127.0.0.1:${server.address().port}`);
  for (const server of servers) server.close();
  return addresses;
}

/** One node, so that no audit or replica runs beside the measured call. */
async function startNode() {
  const config = join(folder, "node.toml");
  writeFileSync(
    config,
    `node = "n1"\ndata = "${folder}/data"\nclient = "${CLIENT}"\npeer = "${PEER}"\nmetrics = "${METRICS}"\ninsecure = true
     [[members]]\nnode = "n1"\npeer = "${PEER}"\n`,
  );
  const node = spawn(process.env.REJOIN, ["serve", "--json", "--config", config], {
    env: {},
    stdio: ["ignore", "pipe", "ignore"],
  });
  process.prependListener("exit", () => node.kill("SIGKILL"));
  await once(node.stdout, "data");
  NODES.push(`http://${CLIENT}`);
  return node;
}

/** The totals of the plugin's runs. */
async function readMeters(type) {
  const metrics = await (await fetch(`http://${METRICS}/metrics`)).text();
  const total = (name, role) =>
    metrics
      .split("\n")
      .filter((line) => line.startsWith(`rejoin_guest_${name}{`) && line.includes(`"${type}"`) && line.includes(`"${role}"`))
      .reduce((sum, line) => sum + Number(line.split(" ").pop()), 0);
  return {
    merges: total("run_duration_seconds_count", "resolver"),
    seconds: total("run_duration_seconds_sum", "resolver") + total("run_duration_seconds_sum", "editor"),
    fuel: total("run_fuel_sum", "resolver") + total("run_fuel_sum", "editor"),
  };
}

/** Returns the cost of a put, or why it was not merged. */
async function measurePut(type, key, body) {
  const before = await readMeters(type);
  const reply = await send(0, `${type}/keys/${key}`, { method: "PUT", body, headers: { Prefer: "return=minimal" } });
  if (reply.status !== 200 || JSON.parse(reply.body).siblings > 1) return { failure: `${reply.body}`.slice(0, 400) };
  const after = await readMeters(type);
  // A put whose merge was not counted is no sample.
  const seconds = after.merges - before.merges >= 1 ? after.seconds - before.seconds : Number.POSITIVE_INFINITY;
  return { seconds, fuel: after.fuel - before.fuel };
}

function measureNative(type, document, update) {
  if (process.env.REJOIN_NATIVE === "none") return Number.NaN;
  writeFileSync(join(folder, "document"), document);
  writeFileSync(join(folder, "update"), update);
  const command = [type, "document", "update", String(SAMPLES)];
  return Number(execFileSync(process.env.REJOIN_NATIVE, command, { cwd: folder, encoding: "utf8" }));
}

async function bench(type, largest) {
  const [ann, bob] = [0, 1].map((number) => new Typist(new CLIENTS[type](), number));
  let typed = 0;
  for (const size of SIZES.filter((size) => size <= largest)) {
    while (typed < size) {
      const turn = Math.min(Math.max(TURN_KEYSTROKES, size * TURN_SHARE), Math.ceil((size - typed) / 2));
      const updates = [ann.type(turn), bob.type(turn)];
      ann.receive(updates[1]);
      bob.receive(updates[0]);
      typed += 2 * turn;
    }
    const document = ann.client.save();
    const writer = new Typist(new CLIENTS[type](), 2);
    writer.receive(document);
    const keystrokes = Array.from({ length: SAMPLES + 1 }, () => writer.type(1));
    // A Loro snapshot is larger than the history that the type stores.
    const first = type === "loro" ? ann.client.doc.export({ mode: "update" }) : document;
    // Typing blocks the event loop, which has yet to notice that the node closed idle connections.
    await setTimeout(100);
    const puts = [];
    for (const body of [first, ...keystrokes]) {
      puts.push(await measurePut(type, size, body));
      if (puts.at(-1).failure) return console.log(`${type} ends at ${size}: ${puts.at(-1).failure}`);
    }
    // The first merge converts the client's document into the stored form.
    const best = puts.slice(2).reduce((one, other) => (other.seconds < one.seconds ? other : one));
    const native = measureNative(type, document, keystrokes[0]);
    const stored = await send(0, `${type}/keys/${size}?raw=true`);
    const figures = [best.fuel / 1e6, best.seconds * 1000, native * 1000, best.seconds / native];
    console.log(`| ${[type, size, stored.body.length, ...figures.map((figure) => figure.toFixed(2))].join(" | ")} |`);
  }
}

const [largest, ...types] = process.argv.slice(2);
if (!(largest > 0) || types.some((type) => !(type in CLIENTS))) {
  throw new Error("usage: run bench KEYSTROKES [yjs|automerge|loro ...]");
}
const node = await startNode();
console.log(`REJOIN_SEED=${SEED}`);
console.log("| Type | Keystrokes | Stored bytes | Fuel, millions | Plugin, ms | Native, ms | Ratio |");
for (const type of types.length > 0 ? types : Object.keys(CLIENTS)) {
  await createBucket(type, { n: 1, r: 1, w: 1 });
  await bench(type, Number(largest));
}
// The CPU time of an orphan would count as that of another program.
node.kill("SIGKILL");
await once(node, "exit");
process.exit();
