// A cluster of real processes for one test file, and requests to it that do not go through the console.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, readFile, rename, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** For every wait. It is long, because the machine may be busy. */
export const TIMEOUT_MS = 120_000;

export function pluginFile(name) {
  return fileURLToPath(new URL(`../../plugins/${name}.wasm`, import.meta.url));
}

export function base64(text) {
  return Buffer.from(text).toString("base64");
}

/** Repeats `attempt` until it no longer throws. */
export async function eventually(attempt) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await sleep(100)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export class Cluster {
  urls;
  /** The token of this class's own requests. */
  token;
  #folder;
  #processes = [];

  /** Runs `rejoin dev`. `access` is the text of an access file. A cluster with `zones` takes faults. */
  async start({ nodes = 3, access, zones } = {}) {
    this.#folder = await mkdtemp(join(tmpdir(), "rejoin-console-"));
    if (access) await this.writeAccess(access);
    const environment = access && { REJOIN_ACCESS_FILE: join(this.#folder, "access.toml") };
    const layout = zones ? ["--zones", zones, "--faults"] : ["--port", 0];
    const { ready } = await this.#spawn(
      ["dev", "--nodes", nodes, "--json", "--data", join(this.#folder, "dev"), ...layout],
      environment,
    );
    this.urls = JSON.parse(ready).urls;
    // The nodes listen now, but may not have met yet.
    await eventually(async () => {
      const all = await Promise.all(this.urls.map((url) => this.call("Cluster/Status", {}, url)));
      for (const { node, peers, metadata_hash } of all) {
        const reached = peers.filter((peer) => peer.is_connected && !peer.is_suspected);
        if (reached.length < nodes - 1) throw new Error(`${node} does not reach all others`);
        if (metadata_hash !== all[0].metadata_hash) throw new Error(`${node} has other metadata`);
      }
    });
  }

  /** Sends `isolate NODE` or `heal`. */
  fault(command) {
    this.#processes[0].stdin.write(`${command}\n`);
  }

  /** In one step, so that no node reads half of it. */
  async writeAccess(text) {
    const file = join(this.#folder, "access.toml");
    await writeFile(`${file}.new`, text, { mode: 0o600 });
    await rename(`${file}.new`, file);
  }

  /** Starts a node that asks to join, and returns its process. */
  async addNode(node) {
    const { nodes } = await this.call("Cluster/Members");
    const settings = {
      cluster: "dev",
      node,
      insecure: true,
      data: join(this.#folder, node),
      client: "127.0.0.1:0",
      peer: "127.0.0.1:0",
      seeds: nodes.map((member) => member.peer_address),
      join_token_file: join(this.#folder, "dev", "join-token"),
    };
    const file = join(this.#folder, `${node}.toml`);
    await writeFile(
      file,
      Object.entries(settings)
        .map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`)
        .join(""),
    );
    return (await this.#spawn(["serve", "--config", file])).child;
  }

  async stop() {
    const running = this.#processes.filter((child) => child.exitCode === null && child.signalCode === null);
    await Promise.all(running.map((child) => child.kill("SIGTERM") && once(child, "exit")));
    await rm(this.#folder, { recursive: true, force: true });
  }

  call(method, request = {}, url = this.urls[0]) {
    return this.#post(`${url}/v1/rpc/${method}`, "application/json", JSON.stringify(request));
  }

  /** Returns the digest. */
  async upload(name) {
    return (await this.#post(`${this.urls[0]}/v1/plugins`, "application/wasm", await readFile(pluginFile(name)))).plugin
      .digest;
  }

  /** @type {(fileName: string, source: string) => Promise<string>} Returns the digest. */
  async uploadScript(fileName, source) {
    return (await this.#post(`${this.urls[0]}/v1/plugins?script=${fileName}`, "text/javascript", source)).plugin.digest;
  }

  /** Puts each value without a context, so that they are siblings. */
  async put(bucket, key, ...values) {
    for (const value of values) await this.call("Kv/Put", { bucket, key: base64(key), value: base64(value) });
  }

  /** The bytes of the values that a get returns, in sorted order. */
  async get(bucket, key) {
    const { values } = await this.call("Kv/Get", { bucket, key: base64(key) });
    return values.map(({ value }) => Buffer.from(value, "base64")).sort(Buffer.compare);
  }

  async #post(url, contentType, body) {
    const headers = {
      "content-type": contentType,
      "rejoin-timeout": `${TIMEOUT_MS}ms`,
      ...(this.token && { authorization: `Bearer ${this.token}` }),
    };
    const response = await fetch(url, { method: "POST", headers, body, signal: AbortSignal.timeout(TIMEOUT_MS) });
    if (!response.ok) throw new Error(`${url}: ${await response.text()}`);
    return response.json();
  }

  /** Waits for the first line of output, which says that the process is ready. */
  async #spawn(args, environment) {
    const child = spawn(process.env.REJOIN, args, {
      env: { ...process.env, ...environment },
      stdio: ["pipe", "pipe", "pipe"],
    });
    this.#processes.push(child);
    let log = "";
    child.stderr.on("data", (text) => (log = (log + text).slice(-4096)));
    const ended = once(child, "close").then(() => Promise.reject(new Error(`rejoin ${args[0]} ended: ${log}`)));
    const [ready] = await Promise.race([
      once(createInterface(child.stdout), "line", { signal: AbortSignal.timeout(TIMEOUT_MS) }),
      ended,
    ]);
    return { child, ready };
  }
}
