// Three nodes with an access file that has an issuer, and the tokens of its users. REJOIN is the path of the binary.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { createHash, generateKeyPairSync, randomBytes, sign } from "node:crypto";
import { once } from "node:events";
import { openSync, readFileSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { homedir } from "node:os";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { promisify } from "node:util";

const BINARY = process.env.REJOIN ?? "rejoin";
const NATIVE_CACHE = join(process.env.XDG_CACHE_HOME || join(homedir(), ".cache"), "rejoin/native");
const ISSUER = "https://login.example/";
const PATIENCE_MS = 120_000;
/** The settings of the cluster that `npm test` runs under are not meant for this one. */
const ENVIRONMENT = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("REJOIN_")));

/** `totals` also adds up `count`. `unguarded` has no validator, so users cannot write to it. */
export type Bucket = "lists" | "totals" | "unguarded";
export type List = { items: { id: string; note?: string }[]; count?: number; [field: string]: unknown };

const rules = (fields: string) => `
import { byId, latest, record, sum } from "rejoin";
export const validates = "stored";
export const merge = record({ items: byId("id", record({}, latest)), ${fields} }, latest);
export function validate(next) {
  if (next?.items?.some((item) => item.id.startsWith("forbidden"))) throw new Error("that item is forbidden");
}`;

/** Returns the first result that is not false or undefined. */
export async function until<T>(what: string, poll: () => T | Promise<T>): Promise<NonNullable<T>> {
  for (const deadline = performance.now() + PATIENCE_MS; performance.now() < deadline; await delay(25)) {
    const result = await poll();
    if (result) return result;
  }
  throw new Error(`gave up waiting until ${what}`);
}

export class Cluster {
  readonly urls: string[] = [];
  readonly #folder: string;
  readonly #nodes = new Map<number, ChildProcess>();
  readonly #adminToken = randomBytes(32).toString("hex");
  readonly #keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
  #valueLimit = 1024 * 1024;

  constructor(folder: string) {
    this.#folder = folder;
    process.once("exit", () => {
      for (const node of this.#nodes.values()) node.kill("SIGKILL");
    });
  }

  async start(origin: string): Promise<void> {
    const buckets: Bucket[] = ["lists", "totals", "unguarded"];
    const grants = buckets.map((bucket) => `{ bucket = "${bucket}", collection = "{teams}", may = ["read", "write"] }`);
    const key = { ...this.#keys.publicKey.export({ format: "jwk" }), kid: "test" };
    this.#write("keys.json", JSON.stringify({ keys: [key] }));
    this.#write("join-token", randomBytes(32).toString("hex"));
    this.#write(
      "access.toml",
      `[callers.tester]
      admin = true
      tokens = [{ sha256 = "${createHash("sha256").update(this.#adminToken).digest("hex")}" }]
      [issuers.app]
      issuer = "${ISSUER}"
      keys_file = "keys.json"
      require = { aud = "rejoin" }
      grants = [${grants.join(", ")}]`,
    );
    const ports = await freePorts(6);
    const members = [0, 1, 2].map((index) => `{ node = "n${index}", peer = "127.0.0.1:${ports[index + 3]}" }`);
    for (const index of [0, 1, 2]) {
      this.urls.push(`http://127.0.0.1:${ports[index]}`);
      this.#write(
        `n${index}.toml`,
        `node = "n${index}"
        data = "${this.#folder}/n${index}"
        client = "127.0.0.1:${ports[index]}"
        peer = "127.0.0.1:${ports[index + 3]}"
        members = [${members.join(", ")}]
        shards = 1
        guest_threads = 1
        native_cache = "${NATIVE_CACHE}"
        join_token_file = "${this.#folder}/join-token"
        insecure = true
        cors_origins = ["${origin}"]
        access.file = "${this.#folder}/access.toml"`,
      );
    }
    await this.startNodes(0, 1, 2);

    this.#write("lists.js", rules(""));
    this.#write("totals.js", rules("count: sum"));
    const table = (bucket: Bucket) => `[${bucket}]
      edits = true
      collection-separator = "/"
      changes = "7d"
      ${bucket === "unguarded" ? "" : `rules = "${bucket}.js"`}`;
    this.#write("buckets.toml", buckets.map(table).join("\n"));
    await this.#command(0, "deploy", join(this.#folder, "buckets.toml"));
  }

  /** Starts nodes with the data that they had, and waits until all three reach each other. */
  async startNodes(...indexes: number[]): Promise<void> {
    for (const index of indexes) {
      const log = openSync(join(this.#folder, `n${index}.log`), "a");
      const config = join(this.#folder, `n${index}.toml`);
      this.#nodes.set(
        index,
        spawn(BINARY, ["serve", "--config", config], { stdio: ["ignore", log, log], env: ENVIRONMENT }),
      );
    }
    for (const [index, node] of this.#nodes) {
      await until(`n${index} reaches its peers`, async () => {
        if (node.exitCode !== null) throw new Error(readFileSync(join(this.#folder, `n${index}.log`), "utf8"));
        const status = await this.#command(index, "--json", "cluster", "status").catch(() => "{}");
        const peers: { is_connected: boolean; is_suspected: boolean }[] = JSON.parse(status).peers ?? [];
        return peers.filter((peer) => peer.is_connected && !peer.is_suspected).length >= 2;
      });
    }
  }

  async killNode(index: number): Promise<void> {
    const node = this.#nodes.get(index);
    this.#nodes.delete(index);
    if (node?.kill("SIGKILL")) await once(node, "exit");
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#nodes.keys()].map((index) => this.killNode(index)));
  }

  token(user: string, collection: string, lifetimeS = 86_400): string {
    const claims = { iss: ISSUER, aud: "rejoin", sub: user, teams: [collection] };
    const signed = [
      { alg: "ES256", kid: "test" },
      { ...claims, exp: Math.floor(Date.now() / 1000) + lifetimeS },
    ]
      .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
      .join(".");
    const signature = sign("sha256", Buffer.from(signed), { key: this.#keys.privateKey, dsaEncoding: "ieee-p1363" });
    return `${signed}.${signature.toString("base64url")}`;
  }

  /** A request of the administrator, below `/v1/buckets/`. */
  async request(path: string, init: RequestInit = {}): Promise<string> {
    const url = this.urls[Math.min(...this.#nodes.keys())];
    const headers = { Authorization: `Bearer ${this.#adminToken}`, "Rejoin-Timeout": "30s" };
    const response = await fetch(`${url}/v1/buckets/${path}`, { ...init, headers });
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${text}`);
    return text;
  }

  /** The documents of a collection, by their ids. */
  async stored(bucket: Bucket, collection: string): Promise<Record<string, List>> {
    const documents: Record<string, List> = {};
    let token = "";
    do {
      const query = `prefix=${collection}/&values=true${token && `&page_token=${token}`}`;
      const page = JSON.parse(await this.request(`${bucket}/keys?${query}`));
      for (const { key, value } of page.keys) documents[key.slice(collection.length + 1)] = JSON.parse(value);
      token = page.next_page_token;
    } while (token);
    return documents;
  }

  /** Does to every cursor what a lapse of the history would. A new value limit has that effect. */
  async resetFeed(bucket: Bucket): Promise<void> {
    const limit = String(--this.#valueLimit);
    await this.#command(0, "bucket", "set", bucket, "--value-bytes-max", limit);
    for (const index of this.#nodes.keys()) {
      const describe = () => this.#command(index, "--json", "bucket", "describe", bucket);
      await until(`n${index} has the new limit`, async () => (await describe()).includes(limit));
    }
  }

  async #command(index: number, ...args: string[]): Promise<string> {
    const env = { ...ENVIRONMENT, REJOIN_SERVER: this.urls[index], REJOIN_TOKEN: this.#adminToken };
    return (await promisify(execFile)(BINARY, ["--timeout", "60s", ...args], { env })).stdout;
  }

  #write(name: string, text: string): void {
    writeFileSync(join(this.#folder, name), text, { mode: 0o600 });
  }
}

async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}
