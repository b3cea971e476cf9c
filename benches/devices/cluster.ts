// Three nodes that check users' tokens, with one bucket. REJOIN is the path of the binary.
//
// Unlike the cluster of the library's tests, it leaves the numbers of shards and threads at their defaults.
//
// Invariant: the nodes listen only on loopback.

import { execFile } from "node:child_process";
import { generateKeyPairSync, hash, randomBytes, randomUUID, sign } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { until } from "../../clients/typescript/test/device-cluster.ts";
import { Child } from "./child.ts";
import { RULES, type Task } from "./documents.ts";

export const BUCKET = "tasks";
const BINARY = process.env.REJOIN ?? "rejoin";
/** As in the other benchmarks. */
const PORT = Number(process.env.REJOIN_PORT ?? 17_001);
const PEER_PORT = PORT + 100;
const INDEXES = [0, 1, 2];
const ISSUER = "https://login.example/";
/** Enough for the saves that fill the bucket to share their syncs. */
const WRITERS = 24;

export class Cluster implements AsyncDisposable {
  readonly nodes: Child[] = [];
  /** The site whose pages may call the nodes. */
  readonly origin: string;
  readonly #folder: string;
  readonly #adminToken = randomBytes(32).toString("hex");
  readonly #keys = generateKeyPairSync("ec", { namedCurve: "P-256" });

  /** `settings` are further lines of each node's configuration. */
  static async start(folder: string, origin: string, settings = ""): Promise<Cluster> {
    await using onFailure = new AsyncDisposableStack();
    const cluster = onFailure.use(new Cluster(folder, origin));
    await cluster.#startNodes(settings);
    await cluster.#deploy();
    onFailure.move();
    return cluster;
  }

  private constructor(folder: string, origin: string) {
    mkdirSync(folder);
    this.#folder = folder;
    this.origin = origin;
  }

  url(index: number): string {
    return `http://127.0.0.1:${PORT + index}`;
  }

  token(user: string, collection: string): string {
    const exp = Math.floor(Date.now() / 1000) + 86_400;
    const signed = [
      { alg: "ES256", kid: "bench" },
      { iss: ISSUER, aud: "rejoin", sub: user, collections: [collection], exp },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    const signature = sign("sha256", Buffer.from(signed), { key: this.#keys.privateKey, dsaEncoding: "ieee-p1363" });
    return `${signed}.${signature.toString("base64url")}`;
  }

  /** Saves documents as a device would, but through all nodes, and as the administrator, whose rate has no limit. */
  async create(documents: [key: string, task: Task][]): Promise<void> {
    const remaining = documents.values();
    const write = async (url: string) => {
      for (const [key, to] of remaining) {
        const response = await fetch(`${url}/v1/buckets/${BUCKET}/keys/${encodeURIComponent(key)}`, {
          method: "PATCH",
          headers: {
            Authorization: `Bearer ${this.#adminToken}`,
            "Idempotency-Key": randomUUID(),
            Prefer: "return=minimal",
            "Rejoin-Timeout": "30s",
          },
          body: JSON.stringify({ to }),
        });
        const text = await response.text();
        if (!response.ok) throw new Error(`saving ${key} failed: ${text}`);
      }
    };
    await Promise.all(Array.from({ length: WRITERS }, (_, writer) => write(this.url(writer % INDEXES.length))));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
  }

  async #startNodes(settings: string): Promise<void> {
    const key = { ...this.#keys.publicKey.export({ format: "jwk" }), kid: "bench" };
    this.#write("keys.json", JSON.stringify({ keys: [key] }));
    const joinToken = this.#write("join-token", randomBytes(32).toString("hex"));
    const access = this.#write(
      "access.toml",
      `[callers.operator]
      admin = true
      tokens = [{ sha256 = "${hash("sha256", this.#adminToken)}" }]
      [issuers.app]
      issuer = "${ISSUER}"
      keys_file = "keys.json"
      require = { aud = "rejoin" }
      grants = [{ bucket = "${BUCKET}", collection = "{collections}", may = ["read", "write"] }]`,
    );
    const members = INDEXES.map((index) => `{ node = "n${index}", peer = "127.0.0.1:${PEER_PORT + index}" }`);
    for (const index of INDEXES) {
      const config = this.#write(
        `n${index}.toml`,
        `node = "n${index}"
        data = "${this.#folder}/n${index}"
        client = "127.0.0.1:${PORT + index}"
        peer = "127.0.0.1:${PEER_PORT + index}"
        members = [${members.join(", ")}]
        join_token_file = "${joinToken}"
        insecure = true
        cors_origins = ["${this.origin}"]
        access.file = "${access}"
        ${settings}`,
      );
      this.nodes.push(new Child(BINARY, ["serve", "--config", config], join(this.#folder, `n${index}.log`)));
    }
    await Promise.all(this.nodes.map(({ ready }) => ready));
    for (const index of INDEXES) {
      await until(`n${index} reaches its peers`, async () => {
        const status = await this.#command(index, "--json", "cluster", "status");
        const peers: { is_connected: boolean; is_suspected: boolean }[] = JSON.parse(status).peers;
        return peers.filter((peer) => peer.is_connected && !peer.is_suspected).length === INDEXES.length - 1;
      });
    }
  }

  async #deploy(): Promise<void> {
    this.#write("rules.js", RULES);
    const table = `[${BUCKET}]
      edits = true
      rules = "rules.js"
      collection-separator = "/"
      changes = "7d"`;
    await this.#command(0, "deploy", this.#write("buckets.toml", table));
  }

  async #command(index: number, ...args: string[]): Promise<string> {
    const env = { ...process.env, REJOIN_SERVER: this.url(index), REJOIN_TOKEN: this.#adminToken };
    return (await promisify(execFile)(BINARY, ["--timeout", "60s", ...args], { env })).stdout;
  }

  #write(name: string, text: string): string {
    const path = join(this.#folder, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }
}
