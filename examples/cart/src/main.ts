// Runs the shop against a throw-away cluster, until Ctrl-C.

import { connect } from "rejoin-client";
import { startDevCluster } from "rejoin-client/testing";
import { Carts, requireBucket } from "./carts.ts";
import { createShopServer } from "./server.ts";

const port = Number(process.env.PORT ?? 8081);

const cluster = await startDevCluster({ deploy: new URL("../buckets.toml", import.meta.url) });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => cluster.stop().then(() => process.exit()));

const client = await connect({ nodes: cluster.nodes });
await requireBucket(client);
const server = await createShopServer(new Carts(client));
server.listen(port, "127.0.0.1", () => console.log(`cart: http://127.0.0.1:${port}`));
