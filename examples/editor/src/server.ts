// One Hocuspocus server, as a process of its own. Its arguments are a bucket and the URLs of the nodes that it uses.

import { Server } from "@hocuspocus/server";
import { bytes, connect, RefusedError } from "rejoin-client";
import { Rejoin } from "../extension/index.ts";

const [bucket = "", ...nodes] = process.argv.slice(2);

// Only the links between nodes are cut here. With `discover`, this server would reach both sides of the partition.
const client = await connect({ nodes, discover: false, timeoutMs: 20_000 });
const documents = client.bucket(bucket, bytes);
// After any other error the server starts all the same, and its editors try again.
await documents.get("any").catch((cause: unknown) => {
  if (!(cause instanceof RefusedError && cause.reason === "NO_SUCH_BUCKET")) return;
  throw new Error(`there is no bucket ${bucket}; run \`rejoin deploy buckets.toml\``, { cause });
});
const server = new Server({ extensions: [new Rejoin({ bucket: documents })] });

const stopRequested = new Promise((resolve) => {
  for (const event of ["SIGINT", "SIGTERM", "disconnect"]) process.on(event, resolve);
});
// `server.listen()` would also handle the signals, but not the end of the parent process.
server.httpServer.listen(0, "127.0.0.1", () => process.send?.(`ws://127.0.0.1:${server.address.port}`));

await stopRequested;
await server.destroy();
process.exit();
