// Serves the benchmark's page, and PouchDB's databases from the folder in its argument. Prints its origin.
//
// PouchDB gets its best case: LevelDB, no login, no log, no compression, and the page's own origin, so no CORS.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { build } from "esbuild";

// Typed here, so that checking this file does not need these packages.
const require = createRequire(import.meta.url);
const PouchDB: { defaults(options: { prefix: string }): unknown } = require("pouchdb");
const expressPouchDB: (pouch: unknown, options: object) => RequestListener = require("express-pouchdb");

const databases = expressPouchDB(PouchDB.defaults({ prefix: `${process.argv[2]}/` }), {
  mode: "minimumForPouchDB",
  overrideMode: { exclude: ["compression"] },
});

const entryPoints = [join(import.meta.dirname, "../../clients/typescript/src/device/index.ts")];
const { outputFiles } = await build({ entryPoints, bundle: true, minify: true, format: "esm", write: false });
const script = (name: string) => readFileSync(require.resolve(`pouchdb/dist/${name}.min.js`), "utf8");
const files = new Map([
  ["/device.js", outputFiles.map(({ text }) => text).join("")],
  ["/pouchdb.js", script("pouchdb")],
  ["/indexeddb.js", script("pouchdb.indexeddb")],
  [
    "/index.html",
    `<!doctype html>
    <script src="/pouchdb.js"></script>
    <script src="/indexeddb.js"></script>
    <script type="module">import * as rejoin from "/device.js"; window.page = { rejoin, PouchDB }</script>`,
  ],
]);

const server = createServer((request, response) => {
  const { url = "" } = request;
  const file = files.get(url);
  if (file === undefined) return databases(request, response);
  response.writeHead(200, { "Content-Type": `text/${url.endsWith(".js") ? "javascript" : "html"}; charset=utf-8` });
  response.end(file);
});
await once(server.listen(0, "127.0.0.1"), "listening");
console.log(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
