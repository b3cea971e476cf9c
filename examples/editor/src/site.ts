// Serves the page, and the switch for the partition. Documents never pass through here.
//
//   GET /state          the servers' URLs, and whether the cluster is partitioned
//   PUT /partition      cuts n3 off
//   DELETE /partition   heals the cluster

import { readFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import type { Deployment } from "./deployment.ts";

const WEB = new URL("../web/", import.meta.url);

export async function createSite(deployment: Deployment): Promise<Server> {
  const entryPoints = [fileURLToPath(new URL("app.ts", WEB))];
  const { outputFiles } = await build({ entryPoints, bundle: true, format: "esm", write: false });
  const files = new Map([
    ["/", { type: "text/html", body: await readFile(new URL("index.html", WEB), "utf8") }],
    ["/style.css", { type: "text/css", body: await readFile(new URL("style.css", WEB), "utf8") }],
    ["/app.js", { type: "text/javascript", body: outputFiles[0]?.text }],
  ]);

  return createServer(({ method, url = "" }, response) => {
    const sendState = () =>
      response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(deployment.state));
    const file = files.get(url);
    if (file) return response.writeHead(200, { "content-type": file.type }).end(file.body);
    if (url === "/state") return sendState();
    if (url !== "/partition") return response.writeHead(404).end();
    if (method !== "PUT" && method !== "DELETE") return response.writeHead(405, { allow: "PUT, DELETE" }).end();
    return deployment.setPartitioned(method === "PUT").then(sendState, (error) => {
      console.error(error);
      response.writeHead(503).end();
    });
  });
}
