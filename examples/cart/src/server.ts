// The shop's web server. It serves the page and signs tokens, and never sees a cart.
//
// It stands in for a login service, but asks for no password: anybody can be Anna or Ben.

import { readFile } from "node:fs/promises";
import type { RequestListener } from "node:http";
import { join } from "node:path";
import { build } from "esbuild";
import { type CryptoKey, SignJWT } from "jose";

const WEB = join(import.meta.dirname, "../web");

/** What the page needs to find its cart. */
export interface Settings {
  node: string;
  household: string;
}

export async function createSite(settings: Settings, signingKey: CryptoKey): Promise<RequestListener> {
  const files = new Map([
    ["/", { type: "text/html", body: await readFile(join(WEB, "index.html"), "utf8") }],
    ["/style.css", { type: "text/css", body: await readFile(join(WEB, "style.css"), "utf8") }],
    ["/app.js", { type: "text/javascript", body: await bundle("app.ts") }],
    ["/service-worker.js", { type: "text/javascript", body: await bundle("service-worker.ts") }],
    ["/settings.json", { type: "application/json", body: JSON.stringify(settings) }],
  ]);
  return async (request, response) => {
    const [path = ""] = (request.url ?? "").split("?");
    const file = files.get(path);
    if (file) return response.writeHead(200, { "content-type": file.type }).end(file.body);

    const [, user] = /^\/tokens\/(anna|ben)$/.exec(path) ?? [];
    if (!user || request.method !== "POST") return response.writeHead(404).end();
    const token = await new SignJWT({ households: [settings.household] })
      .setProtectedHeader({ alg: "ES256" })
      .setIssuer("https://shop.example/")
      .setAudience("rejoin")
      .setSubject(user)
      .setExpirationTime("10m")
      .sign(signingKey);
    return response.writeHead(200, { "content-type": "application/jwt" }).end(token);
  };
}

async function bundle(name: string): Promise<string> {
  const { outputFiles } = await build({ entryPoints: [join(WEB, name)], bundle: true, format: "esm", write: false });
  return outputFiles.map((file) => file.text).join("");
}
