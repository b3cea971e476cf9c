// A throw-away cluster with two Hocuspocus servers: A uses the nodes n1 and n2, and B uses n3.

import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { type DevCluster, startDevCluster } from "rejoin-client/testing";
import type { State } from "../web/state.ts";

export const BUCKET = "documents";

export class Deployment {
  readonly cluster: DevCluster;
  readonly state: State = { servers: [], isPartitioned: false };
  #servers: ChildProcess[] = [];

  private constructor(cluster: DevCluster) {
    this.cluster = cluster;
  }

  static async start(): Promise<Deployment> {
    const deploy = new URL("../buckets.toml", import.meta.url);
    const deployment = new Deployment(await startDevCluster({ deploy, faults: true }));
    try {
      await deployment.startServers();
    } catch (error) {
      await deployment.stop();
      throw error;
    }
    return deployment;
  }

  async startServers(): Promise<void> {
    const { nodes } = this.cluster;
    this.#servers = [nodes.slice(0, 2), nodes.slice(2)].map((side) =>
      fork(new URL("server.ts", import.meta.url), [BUCKET, ...side], { execArgv: [] }),
    );
    this.state.servers = await Promise.all(this.#servers.map(urlOf));
  }

  /** Returns their exit codes. */
  async stopServers(signal: NodeJS.Signals): Promise<(number | null)[]> {
    const servers = this.#servers.splice(0);
    await Promise.all(servers.map((server) => server.kill(signal) && once(server, "exit")));
    return servers.map((server) => server.exitCode);
  }

  async setPartitioned(isPartitioned: boolean): Promise<void> {
    await (isPartitioned ? this.cluster.isolate("n3") : this.cluster.heal());
    this.state.isPartitioned = isPartitioned;
  }

  async stop(): Promise<void> {
    await this.stopServers("SIGKILL");
    await this.cluster.stop();
  }
}

function urlOf(server: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    server.once("message", resolve);
    server.once("error", reject);
    server.once("exit", (code) => reject(new Error(`a Hocuspocus server exited with status ${code}`)));
  });
}
