// Starts the web server, and a throw-away cluster that accepts its tokens and has one empty cart.
//
// In production, an operator sets the cluster up once, with access.toml and buckets.toml.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { exportJWK, generateKeyPair } from "jose";
import { startDevCluster } from "rejoin-client/testing";
import { createSite, type Settings } from "./server.ts";

const EXAMPLE = join(import.meta.dirname, "..");

export interface Shop {
  url: string;
  settings: Settings;
  stop(): Promise<void>;
}

export async function startShop(port: number): Promise<Shop> {
  await using started = new AsyncDisposableStack();
  const server = started.adopt(createServer(), (server) => server.close().closeAllConnections());
  await once(server.listen(port, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;

  const folder = started.adopt(await mkdtemp(join(tmpdir(), "rejoin-cart-")), (path) => rm(path, { recursive: true }));
  const { publicKey, privateKey } = await generateKeyPair("ES256");
  const operator = JSON.parse(await rejoin(["token", "new", "operator", "--json"])) as Record<string, string>;
  const access = `${await readFile(join(EXAMPLE, "access.toml"), "utf8")}
[callers.operator]
admin = true
tokens = [{ sha256 = "${operator.sha256}" }]
`;
  await writeFile(join(folder, "keys.json"), JSON.stringify({ keys: [await exportJWK(publicKey)] }), { mode: 0o600 });
  await writeFile(join(folder, "access.toml"), access, { mode: 0o600 });

  // The nodes inherit this process's environment.
  process.env.REJOIN_ACCESS_FILE = join(folder, "access.toml");
  const cluster = started.adopt(await startDevCluster({ corsOrigins: [url] }), (cluster) => cluster.stop());
  const [node = ""] = cluster.nodes;

  // Browsers keep their copies after the cluster is gone, so each run has a household of its own.
  const settings = { node, household: crypto.randomUUID() };
  const asOperator = { REJOIN_SERVER: node, REJOIN_TOKEN: operator.token };
  await rejoin(["deploy", join(EXAMPLE, "buckets.toml"), "--timeout=1m"], asOperator);
  await rejoin(["put", "shop-carts", `household:${settings.household}/cart`, "{}", "--timeout=1m"], asOperator);

  server.on("request", await createSite(settings, privateKey));
  const running = started.move();
  return { url, settings, stop: () => running.disposeAsync() };
}

async function rejoin(command: string[], variables: NodeJS.ProcessEnv = {}): Promise<string> {
  const binary = process.env.REJOIN || "rejoin";
  return (await promisify(execFile)(binary, command, { env: { ...process.env, ...variables } })).stdout;
}
