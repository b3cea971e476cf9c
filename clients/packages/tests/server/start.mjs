// Starts a cluster, heals it, and exits without `stop` when its input closes. usage: start.mjs SECONDS [BINARY]

import { startDevCluster } from "rejoin-client/testing";

const cluster = await startDevCluster({ timeoutMs: process.argv[2] * 1000, binary: process.argv[3], faults: true });
await cluster.heal();
console.log("started");
process.stdin.resume().on("end", () => process.exit());
