// Runs the application against a throw-away cluster, until Ctrl-C.

import { createServer } from "node:http";
import { connect } from "rejoin-client";
import { startDevCluster } from "rejoin-client/testing";
import { requireBucket } from "./resolver.ts";
import { buildSite } from "./site.ts";

const port = Number(process.env.PORT ?? 8082);
// A browser keeps the storage of two origins apart, so they behave like two devices.
const origins = [`http://127.0.0.1:${port}`, `http://localhost:${port}`];

console.log("starting three nodes, which compile the resolver ...");
const cluster = await startDevCluster({ deploy: new URL("../buckets.toml", import.meta.url), corsOrigins: origins });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => cluster.stop().then(() => process.exit()));

const client = await connect({ nodes: cluster.nodes });
await requireBucket(client);
const server = createServer(await buildSite(client, cluster.nodes));
server.listen(port, "127.0.0.1", () => console.log(`notes, as two devices: ${origins.join("  ")}`));
