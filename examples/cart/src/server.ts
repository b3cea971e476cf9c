// The shop's web server: the page, and an API with three routes.
//
//   GET /api/carts/ID          the cart's items, and their context
//   PATCH /api/carts/ID        one save
//   GET /api/carts/ID/events   server-sent events that say "read it again"
//
// Has no accounts: whoever knows the random id of a cart may change it.

import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { json } from "node:stream/consumers";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";
import { RejoinError } from "rejoin-client";
import type { Carts } from "./carts.ts";
import { isSave } from "./shop.ts";

const WEB = new URL("../web/", import.meta.url);
const BODY_BYTES_MAX = 32 * 1024;
/** The reasons for which the cluster will never take a save. After any other failure, the page sends it again. */
const SAVE_REFUSALS = ["BAD_CONTEXT", "DOCUMENT_GONE", "KEY_FULL", "OPERATION_REFUSED", "REQUEST_ID_REUSED"];

export async function createShopServer(carts: Carts): Promise<Server> {
  const files = await buildPage();
  return createServer((request, response) => {
    const file = files.get(request.url ?? "");
    if (file) return response.writeHead(200, { "content-type": file.type }).end(file.body);
    serveApi(carts, request, response).catch((error) => {
      console.error(error);
      response.writeHead(error instanceof RejoinError && SAVE_REFUSALS.includes(error.reason) ? 400 : 503).end();
    });
  });
}

async function serveApi(carts: Carts, request: IncomingMessage, response: ServerResponse): Promise<unknown> {
  const [, id, events = ""] = /^\/api\/carts\/([\w-]{1,64})(\/events)?$/.exec(request.url ?? "") ?? [];
  if (!id) return response.writeHead(404).end();
  response.setHeader("cache-control", "no-store");
  switch (request.method + events) {
    case "GET": {
      const body = JSON.stringify(await carts.load(id));
      return response.writeHead(200, { "content-type": "application/json" }).end(body);
    }
    case "PATCH": {
      const isSmall = Number(request.headers["content-length"]) <= BODY_BYTES_MAX;
      const save = isSmall && (await json(request).catch(() => undefined));
      if (!isSave(save)) return response.writeHead(400).end();
      const body = JSON.stringify(await carts.save(id, save));
      return response.writeHead(200, { "content-type": "application/json" }).end(body);
    }
    case "GET/events": {
      const closed = new AbortController();
      response.on("close", () => closed.abort());
      response.writeHead(200, { "content-type": "text/event-stream" }).flushHeaders();
      await carts
        .follow(id, closed.signal, () => response.writableNeedDrain || response.write("data: changed\n\n"))
        .catch((error) => closed.signal.aborted || console.error(error));
      // The page connects again, and the first event of that stream covers what it has missed.
      return response.end();
    }
    default:
      return response.writeHead(405).end();
  }
}

async function buildPage() {
  const entryPoints = [fileURLToPath(new URL("app.ts", WEB))];
  const { outputFiles } = await build({ entryPoints, bundle: true, format: "esm", write: false });
  return new Map([
    ["/", { type: "text/html", body: await readFile(new URL("index.html", WEB)) }],
    ["/style.css", { type: "text/css", body: await readFile(new URL("style.css", WEB)) }],
    ["/app.js", { type: "text/javascript", body: Buffer.from(outputFiles[0]!.contents) }],
  ]);
}
