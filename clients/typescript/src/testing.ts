// Starts a throw-away cluster for tests and demonstrations, with `rejoin dev`. For Node only.
//
// Invariant: the cluster and its data go away when this process ends, even if it is killed.

import { spawn } from "node:child_process";
import { accessSync, constants, mkdtempSync, statSync } from "node:fs";
import { rm } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { delimiter, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

/** Longer than `rejoin dev` itself waits for nodes that hang. */
const TIMEOUT_MS = 120_000;
const SERVER_PACKAGE = `rejoin-server-${process.platform}-${process.arch}`;
const ADVICE = `set REJOIN to the path of the binary, or install the file ${SERVER_PACKAGE}-VERSION.tgz that deploy/release makes`;
/** Takes a process and a folder, and removes both when its input closes, which this process's end causes. */
const WATCHDOG = `PATH=$PATH:/usr/bin:/bin; read -r line; kill "$1"
for second in 1 2 3 4 5 6 7 8 9 10; do sleep 1; kill -0 "$1" || exec rm -rf "$2"; done
kill -9 "$1"; sleep 1; rm -rf "$2"`;

export interface DevClusterOptions {
  /** Default: `$REJOIN`, or `rejoin` on the PATH, or the binary of the server's npm package. */
  binary?: string;
  /** The origins of pages that may call the nodes. */
  corsOrigins?: string[];
  /** A file of buckets, as a path or a file URL. The cluster starts with them, as after `rejoin deploy`. */
  deploy?: string | URL;
  /** Allows `isolate` and `heal`. */
  faults?: boolean;
  /** Limits the start, each fault and the stop. After it, the cluster is killed. Default: 120,000. */
  timeoutMs?: number;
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
  const { binary = process.env.REJOIN || findBinary(), corsOrigins, faults, timeoutMs = TIMEOUT_MS } = options;
  const deploy = options.deploy === undefined ? [] : [`--deploy=${pathOf(options.deploy)}`];
  const folder = mkdtempSync(join(tmpdir(), "rejoin-dev-"));
  const child = spawn(binary, ["dev", faults ? "--faults" : "--port=0", "--json", "--data", folder, ...deploy], {
    env: { ...process.env, REJOIN_CORS_ORIGINS: corsOrigins?.join(",") },
  });
  let lastError: string | undefined;
  createInterface(child.stderr).on("line", (line) => {
    lastError = errorIn(line) ?? lastError;
    process.stderr.write(`${line}\n`);
  });
  const end = () => child.kill();
  process.once("exit", end);
  const watchdog = child.pid === undefined ? undefined : startWatchdog(child.pid, folder);
  let failure: Error | undefined;
  child.once("error", (error) => (failure = error));
  const ended = new Promise((resolve) => child.once("close", resolve))
    .then(() => {
      process.off("exit", end);
      // The nodes of a killed cluster may still be writing.
      return rm(folder, { recursive: true, force: true, maxRetries: 5 });
    })
    .finally(() => watchdog?.kill("SIGKILL"));
  // A command that could not be written is reported by its missing answer.
  child.stdin.on("error", () => {});
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const nextLine = () => bounded(Promise.race([lines.next().then(({ value }): string | undefined => value), ended]));

  /** For promises that settle when the cluster ends. */
  function bounded<T>(promise: Promise<T>): Promise<T> {
    const timer = setTimeout(() => {
      failure = new Error(`no answer within ${timeoutMs} ms`);
      child.kill("SIGKILL");
      child.stdout.destroy();
      child.stderr.destroy();
    }, timeoutMs);
    return promise.finally(() => clearTimeout(timer));
  }

  function stop(): Promise<void> {
    end();
    return bounded(ended);
  }

  async function inject(command: string): Promise<void> {
    if (!faults) throw new Error("the links of this cluster cannot be cut; start it with `faults: true`");
    child.stdin.write(`${command.replace(/\s/g, " ")}\n`);
    const answer = await nextLine();
    if (!answer) throw new Error(`${command}: the cluster has ended`, { cause: failure });
    const { error } = JSON.parse(answer) as { error?: string };
    if (error) throw new Error(`${command}: ${error}`);
  }

  try {
    const { urls } = JSON.parse((await nextLine()) || "{}") as { urls?: string[] };
    if (!urls) throw new Error("it printed no addresses");
    return { nodes: urls, isolate: (node) => inject(`isolate ${node}`), heal: () => inject("heal"), stop };
  } catch (error) {
    await stop();
    const reason = lastError ? `: ${lastError}` : `; ${ADVICE}`;
    throw new Error(`\`${binary} dev\` did not start${reason}`, { cause: failure ?? error });
  }
}

function pathOf(file: string | URL): string {
  return typeof file === "string" && !file.startsWith("file:") ? file : fileURLToPath(file);
}

/** The message, if the line is the error with which a command ends under `--json`. */
function errorIn(line: string): string | undefined {
  try {
    const { error, message } = JSON.parse(line) as { error?: string; message?: string };
    return error ? message : undefined;
  } catch {
    return undefined;
  }
}

function startWatchdog(pid: number, folder: string) {
  // Detached, to outlive a signal to the whole process group. A cluster also works where there is no shell.
  return spawn("/bin/sh", ["-c", WATCHDOG, "rejoin-watchdog", String(pid), folder], {
    stdio: ["pipe", "ignore", "ignore"],
    detached: true,
  }).on("error", () => {});
}

function findBinary(): string {
  if (process.env.PATH?.split(delimiter).some((folder) => isProgram(join(folder, "rejoin")))) return "rejoin";
  // The package is a dependency of the application, not of this client.
  for (const origin of [process.argv[1], resolve("package.json")]) {
    try {
      if (origin) return createRequire(origin).resolve(`${SERVER_PACKAGE}/bin/rejoin`);
    } catch {
      // Not installed there.
    }
  }
  return "rejoin";
}

function isProgram(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}
