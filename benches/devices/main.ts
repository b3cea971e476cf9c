// Measures offline devices: their first sync beside PouchDB's, how soon an edit shows, and what idle ones cost a node.
//
// Invariant: a figure counts only if every device got the documents that it should. No process or file outlives the run.

import { mkdtempDisposableSync } from "node:fs";
import { availableParallelism, cpus, loadavg } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { Cluster } from "./cluster.ts";
import { newTasks } from "./documents.ts";
import { measureEdits } from "./edits.ts";
import { measureFirstSync } from "./first-sync.ts";
import { measureIdle } from "./idle.ts";
import { Site } from "./site.ts";

const USAGE = `usage: REJOIN=target/release/rejoin benches/devices/run [OPTION ...] [sync] [edits] [idle]

Runs all three parts unless you name some. CHROMIUM is the path of the browser. The data of the nodes and of the browsers
goes into the current folder, which should be on a disk.

  --documents 5000   in the collection, for sync and edits
  --bytes 1024       of each document
  --rounds 5         of sync
  --edits 200
  --devices 5000     for idle
  --periods 3        of 30 s, for idle`;
const PARTS = ["sync", "edits", "idle"];
const COLLECTION = "team:7";
/** The default of `client_connections`, which the idle devices come on top of. */
const OTHER_CONNECTIONS = 1_024;

function fail(): never {
  console.error(USAGE);
  process.exit(2);
}

function parse() {
  const option = (value: number) => ({ type: "string", default: String(value) }) as const;
  const options = {
    documents: option(5_000),
    bytes: option(1_024),
    rounds: option(5),
    edits: option(200),
    devices: option(5_000),
    periods: option(3),
  };
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch {
    fail();
  }
}

const { values, positionals } = parse();
if (!Object.values(values).every((value) => /^[1-9]\d*$/.test(value))) fail();
if (!positionals.every((part) => PARTS.includes(part))) fail();
const runs = (part: string) => positionals.length === 0 || positionals.includes(part);

const folder = mkdtempDisposableSync(resolve("rejoin-bench-"));
// The children are killed by listeners that are put in front of this one.
process.once("exit", () => folder.remove());
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
console.log(`${availableParallelism()} cores (${cpus()[0]?.model}), load average ${loadavg()[0]}`);

if (runs("sync") || runs("edits")) {
  const tasks = newTasks(Number(values.documents), Number(values.bytes));
  await using site = await Site.start(join(folder.path, "site"));
  await using cluster = await Cluster.start(join(folder.path, "browsers"), site.origin);
  await cluster.create([...tasks].map(([id, task]) => [`${COLLECTION}/${id}`, task]));
  if (runs("sync")) await measureFirstSync(cluster, site, COLLECTION, tasks, Number(values.rounds));
  if (runs("edits")) await measureEdits(cluster, site, COLLECTION, [...tasks.keys()], Number(values.edits));
}
if (runs("idle")) {
  const devices = Number(values.devices);
  const settings = `client_connections = ${devices + OTHER_CONNECTIONS}`;
  await using cluster = await Cluster.start(join(folder.path, "idle"), "https://app.example", settings);
  await measureIdle(cluster, devices, Number(values.bytes), Number(values.periods));
}
