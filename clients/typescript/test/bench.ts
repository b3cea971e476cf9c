// Prints the client's CPU time per get, without and with pipelining. `check --bench` runs it.

import { bytes, type Client, connect } from "../src/node.ts";

const KEYS = Array.from({ length: 64 }, (_, caller) => `${caller}`);
const CALLS = 30;
const ROUNDS = 7;

const nodes = (process.env.REJOIN_NODES ?? "").split(",");
const unary = await connect({ nodes, pipelining: false });
const runs = [
  { name: "unary", client: unary, costs: [] as number[] },
  { name: "pipelined", client: await connect({ nodes }), costs: [] as number[] },
];
await unary.createBucket("bench");
for (const key of KEYS) await unary.bucket("bench", bytes).put(key, new Uint8Array(1024));
for (let round = 0; round < ROUNDS; round++) {
  for (const { client, costs } of runs) costs.push(await cpuUsPerGet(client));
}
for (const { name, client, costs } of runs) {
  costs.sort((a, b) => a - b);
  console.log(`${name}: ${costs[ROUNDS >> 1]} us per get (${costs[0]} to ${costs.at(-1)})`);
  client.close();
}

async function cpuUsPerGet(client: Client): Promise<number> {
  const bucket = client.bucket("bench", bytes);
  const start = process.cpuUsage();
  await Promise.all(
    KEYS.map(async (key) => {
      for (let call = 0; call < CALLS; call++) await bucket.get(key);
    }),
  );
  const { user, system } = process.cpuUsage(start);
  return Math.round((user + system) / (KEYS.length * CALLS));
}
