// The static files of the application, built in memory. The notes never pass through here: pages talk to the cluster.

import { readFile } from "node:fs/promises";
import type { RequestListener } from "node:http";
import { createRequire } from "node:module";
import { basename, extname } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import type { Client } from "rejoin-client";
import type { Config } from "../web/config.ts";
import { BUCKET, NOTEBOOK, resolverFiles } from "./resolver.ts";

const WEB = new URL("../web/", import.meta.url);
const CONTENT_TYPES: Record<string, string> = {
  "": "text/html",
  ".css": "text/css",
  ".js": "text/javascript",
  ".json": "application/json",
  ".wasm": "application/wasm",
};

/** Builds the site for a cluster that pages reach at `nodes`, and returns what serves it. */
export async function buildSite(client: Client, nodes: string[]): Promise<RequestListener> {
  const resolver = await resolverFiles(client);
  const entryPoints = ["app.ts", "resolver.ts", "service-worker.ts"].map((name) => fileURLToPath(new URL(name, WEB)));
  const { outputFiles } = await build({
    entryPoints,
    bundle: true,
    splitting: true,
    format: "esm",
    outdir: "/",
    write: false,
  });
  const files = new Map<string, Uint8Array | string>([
    ["/", await readFile(new URL("index.html", WEB))],
    ["/style.css", await readFile(new URL("style.css", WEB))],
    ["/automerge.wasm", await readFile(createRequire(import.meta.url).resolve("@automerge/automerge/automerge.wasm"))],
    ...outputFiles.map(({ path, contents }) => [`/${basename(path)}`, contents] as const),
    ...resolver.files.map(([name, contents]) => [`/resolver/${name}`, contents] as const),
  ]);
  const config: Config = {
    nodes,
    bucket: BUCKET,
    notebook: NOTEBOOK,
    resolverDigest: resolver.digest,
    files: [...files.keys(), "/config.json"],
  };
  files.set("/config.json", JSON.stringify(config));

  return ({ url = "/" }, response) => {
    if (!files.has(url)) return response.writeHead(404).end();
    response.writeHead(200, { "content-type": CONTENT_TYPES[extname(url)] }).end(files.get(url));
  };
}
