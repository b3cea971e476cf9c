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
  /** Allows `isolate` and `heal`. */
  faults?: boolean;
}

export interface DevCluster {
  /** The URLs of its three nodes. */
  nodes: string[];
  /** Cuts `n1`, `n2` or `n3` off from the other nodes. Clients still reach it. */
  isolate(node: string): Promise<void>;
  /** Restores all links. The nodes reconnect soon after. */
  heal(): Promise<void>;
  /** Ends the nodes and removes their data. */
  stop(): Promise<void>;
}

export async function startDevCluster(options: DevClusterOptions = {}): Promise<DevCluster> {
  const { binary = process.env.REJOIN ?? "rejoin", corsOrigins, faults } = options;
  const folder = mkdtempSync(join(tmpdir(), "rejoin-dev-"));
  const child = spawn(binary, ["dev", faults ? "--faults" : "--port=0", "--json", "--data", folder], {
    stdio: ["pipe", "pipe", "inherit"],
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
  // A command that could not be written is reported by its missing answer.
  child.stdin.on("error", () => {});
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = () => Promise.race([lines.next().then(({ value }): string | undefined => value), ended]);
  const line = await nextLine();
  clearTimeout(timer);
  if (!line) {
    await ended;
    throw new Error(`\`${binary} dev\` did not start; set REJOIN to the path of the binary`, { cause: failure });
  }

  async function inject(command: string): Promise<void> {
    if (!faults) throw new Error("the links of this cluster cannot be cut; start it with `faults: true`");
    child.stdin.write(`${command.replace(/\s/g, " ")}\n`);
    const answer = await nextLine();
    const { error } = answer ? (JSON.parse(answer) as { error?: string }) : { error: "the cluster has ended" };
    if (error) throw new Error(`${command}: ${error}`);
  }

  return {
    nodes: (JSON.parse(line) as { urls: string[] }).urls,
    isolate: (node) => inject(`isolate ${node}`),
    heal: () => inject("heal"),
    stop() {
      end();
      return ended;
    },
  };
}
