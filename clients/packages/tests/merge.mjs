// Puts two carts that conflict, and prints their merge. usage: merge.mjs NODE KEY

import { connect, text } from "rejoin-client";
import "rejoin-client/proto/cluster";
import "rejoin-client/testing";
import "rejoin-client/web";

const [nodes = "", key = ""] = process.argv.slice(2);
const client = await connect({ nodes, timeoutMs: 10_000 });
const carts = client.bucket("carts", text);
await carts.put(key, '{"items":{"bread":2}}', { w: 3 });
await carts.put(key, '{"items":{"eggs":12}}', { w: 3 });
const read = await carts.get(key);
console.log(read.kind === "value" ? read.value : read.kind);
client.close();
