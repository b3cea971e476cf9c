// Prints the client's CPU time for opening and saving 200 KB, over that of a get and an apply with native JSON.
// `check --bench` runs it. With a zod schema, the get and the apply use the schema too. A *merge* is a save that brings
// back another writer's change of a small list, and an *append* adds an item.

import { readFile } from "node:fs/promises";
import { connect, json, text } from "../src/node.ts";
import { model } from "./model.ts";

const BYTES = 200_000;
const CALLS = 3;
/** The first rounds only warm up the compiler. */
const [ROUNDS, WARM_ROUNDS] = [10, 2];

type Document = { items: { id: number; name: string }[]; log: { text: string }[] };

const time = (index: number) => new Date(1e12 + index * 1e6).toISOString().replace(".000", "");
const KINDS: Record<string, (index: number) => string> = {
  text: (index) => `{"id":${index},"name":"${"Plain words, and a café. ".repeat(80)}"}`,
  "small objects": (index) => `{"id":${index},"name":"item ${index}"}`,
  floats: (index) => `{"id":${Math.sin(index)},"name":"p"}`,
  "64-bit ids": (index) => `{"id":${2n ** 62n + BigInt(index) * 7_919_001n},"name":"item ${index}"}`,
  "times and unknown fields": (index) => `{"at":"${time(index)}","id":${index},"name":"item ${index}","shop":"x"}`,
};

const client = await connect({ nodes: (process.env.REJOIN_NODES ?? "").split(","), timeoutMs: 60_000 });
const { digest } = await client.pushScript("documents.js", await readFile("../conformance/documents.js", "utf8"));
await client.createBucket("documents", { edits: true, resolver: digest });
const texts = client.bucket("documents", text);
for (const [kind, itemOf] of Object.entries(KINDS)) {
  let items = itemOf(0);
  for (let index = 1; items.length < BYTES; index++) items += `,${itemOf(index)}`;
  for (const isTyped of [false, true]) {
    const name = `${kind}, ${isTyped ? "zod" : "untyped"}`;
    for (const key of [name, `${name}, native`]) await texts.put(key, `{"items":[${items}],"log":[],"title":""}`);
    console.log(`${name}: ${await measure(name, isTyped ? model.parse : (value) => value as Document)}`);
  }
}
client.close();

async function measure(key: string, parse: (value: unknown) => Document): Promise<string> {
  const bucket = client.bucket("documents", json(parse));
  const document = await bucket.open(key);
  let edits = 0;
  const renamed = (item = { id: 0, name: "" }) => Object.assign(item, { name: `edit ${edits++}` });
  async function get() {
    const read = await texts.get(`${key}, native`);
    return { context: read.context, value: parse(JSON.parse(read.kind === "value" ? read.value : "")) };
  }
  let native = await get();
  async function apply() {
    const { context, value: from } = native;
    const to = { ...from, items: from.items.with(50, renamed({ id: 0, name: "", ...from.items[50] })) };
    const applied = await texts.apply(`${key}, native`, JSON.stringify({ from, to }), { context });
    native = { context: applied.context, value: parse(JSON.parse(applied.view ?? "")) };
  }
  function save() {
    renamed(document.value.items[50]);
    return document.save();
  }
  async function interfere() {
    const other = await bucket.open(key);
    Object.assign(other.value, { log: [{ text: `${edits++}`, at: new Date() }] });
    await other.save();
  }
  function append() {
    document.value.items.push({ id: -2 - edits++, name: "" });
    return document.save();
  }
  const merge = () => save();
  const runs = [() => bucket.open(key), get, save, merge, append, apply].map((call) => ({ call, ms: 0 }));
  for (let round = 0; round < ROUNDS; round++) {
    for (const run of runs) {
      for (let call = 0; call < CALLS; call++) {
        if (run.call === merge) await interfere();
        const start = process.cpuUsage();
        await run.call();
        const { user, system } = process.cpuUsage(start);
        if (round >= WARM_ROUNDS) run.ms += (user + system) / 1000 / CALLS / (ROUNDS - WARM_ROUNDS);
      }
    }
  }
  const [openMs = 0, getMs = 0, saveMs = 0, mergeMs = 0, appendMs = 0, applyMs = 0] = runs.map(({ ms }) => ms);
  const ratio = (own: number, other: number) =>
    `${(own / other).toFixed(1)} (${own.toFixed(1)} ms / ${other.toFixed(1)} ms)`;
  const saves = `save ${ratio(saveMs, applyMs)}, merge ${ratio(mergeMs, applyMs)}, append ${ratio(appendMs, applyMs)}`;
  return `open ${ratio(openMs, getMs)}, ${saves}`;
}
