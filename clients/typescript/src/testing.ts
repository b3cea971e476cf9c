// Starts a throw-away cluster for tests and demonstrations, with `rejoin dev`. For Node only.
//
// Invariant: the cluster ends when this process exits. Only `stop` also removes its data.

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const START_MS_MAX = 120_000;

export interface DevClusterOptions {
  /** Default: `$REJOIN`, or `rejoin` on the PATH. */
  binary?: string;
  /** The origins of pages that may call the nodes. */
  corsOrigins?: string[];
}

export interface DevCluster {
  /** The URLs of its three nodes. */
  nodes: string[];
  /** Ends the nodes and removes their data. */
  stop(): Promise<void>;
}

export async function startDevCluster(options: DevClusterOptions = {}): Promise<DevCluster> {
  const { binary = process.env.REJOIN ?? "rejoin", corsOrigins } = options;
  const folder = mkdtempSync(join(tmpdir(), "rejoin-dev-"));
  const child = spawn(binary, ["dev", "--port", "0", "--json", "--data", folder], {
    stdio: ["ignore", "pipe", "inherit"],
    env: { ...process.env, REJOIN_CORS_ORIGINS: corsOrigins?.join(",") },
  });
  const end = () => child.kill();
  process.once("exit", end);
  const timer = setTimeout(end, START_MS_MAX);
  let failure: Error | undefined;
  child.once("error", (error) => (failure = error));
  const ended = new Promise((resolve) => child.once("close", resolve)).then(() => {
    process.off("exit", end);
    rmSync(folder, { recursive: true, force: true });
  });
  const firstLine = new Promise<string>((resolve) => createInterface(child.stdout).once("line", resolve));
  const line = await Promise.race([firstLine, ended]);
  clearTimeout(timer);
  if (!line)
    throw new Error(`\`${binary} dev\` did not start; set REJOIN to the path of the binary`, { cause: failure });
  return {
    nodes: (JSON.parse(line) as { urls: string[] }).urls,
    stop() {
      end();
      return ended;
    },
  };
}
