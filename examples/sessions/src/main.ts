// Runs the service against a throw-away cluster, until Ctrl-C.

import { connect } from "rejoin-client";
import { startDevCluster } from "rejoin-client/testing";
import { createSessionServer } from "./server.ts";
import { requireBucket, SessionStore } from "./store.ts";

const MINUTE_MS = 60_000;
const port = Number(process.env.PORT ?? 8083);

const cluster = await startDevCluster({ deploy: new URL("../buckets.toml", import.meta.url) });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => cluster.stop().then(() => process.exit()));

const client = await connect({ nodes: cluster.nodes });
await requireBucket(client);
const store = new SessionStore(client, { idleMs: 30 * MINUTE_MS, lifetimeMs: 12 * 60 * MINUTE_MS });
createSessionServer(store).listen(port, "127.0.0.1", () => console.log(`sessions: http://127.0.0.1:${port}`));
