// What idle devices cost the node that they all wait at. They are not browsers, but send the requests that the library does.
//
// Invariant: each device has its own user, token, collection and connection. Any failed request fails the run.

import { Agent, type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../clients/typescript/test/device-cluster.ts";
import type { Child } from "./child.ts";
import { BUCKET, type Cluster } from "./cluster.ts";
import { newTask } from "./documents.ts";
import { printTable } from "./table.ts";

/** These two are the library's. */
const WAIT_SECONDS = 30;
const EMPTY_PAGE_PAUSE_MS = 50;
/** How long a browser keeps the answer to a preflight that has no `Access-Control-Max-Age`. */
const PREFLIGHT_DEFAULT_SECONDS = 5;
const BASELINE_SECONDS = 10;
/** So many devices get a change at the end, to show that they were really waiting. */
const WOKEN_DEVICES = 50;
/** A node holds a request's headers while it waits, so these are as long as Chromium's. */
const BROWSER_HEADERS = {
  "User-Agent": "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/156.0.0.0 Safari/537.36",
  Accept: "*/*",
  "Accept-Encoding": "gzip, deflate, br, zstd",
  "Accept-Language": "en-US,en;q=0.9",
  "Sec-CH-UA": '"Chromium";v="156", "Not_A Brand";v="24"',
  "Sec-CH-UA-Mobile": "?0",
  "Sec-CH-UA-Platform": '"Linux"',
  "Sec-Fetch-Dest": "empty",
  "Sec-Fetch-Mode": "cors",
  "Sec-Fetch-Site": "cross-site",
};

type Page = { changes: { key: string }[]; resets?: number[]; cursor: string; caught_up: boolean };
type Usage = { cores: number[]; anonymousMiB: number; residentMiB: number };

export async function measureIdle(cluster: Cluster, count: number, bytes: number, periods: number): Promise<void> {
  const devices = Array.from({ length: count }, (_, number) => new Device(cluster, `user${number}`));
  const addTo = (devices: Device[], id: string) =>
    cluster.create(devices.map(({ collection }, number) => [`${collection}/${id}`, newTask(number, bytes)]));
  const renewals = () => devices.reduce((sum, device) => sum + device.renewals, 0);
  await addTo(devices, "first");
  await delay(BASELINE_SECONDS * 1000);
  const before = await watch(cluster.nodes, BASELINE_SECONDS);

  // The devices arrive evenly over one period, and so do their renewals.
  const following = devices.map(async (device, number) => {
    await delay((number / count) * WAIT_SECONDS * 1000);
    await device.follow();
  });
  const measure = async () => {
    await until("all devices have their document", () => devices.every(({ keys }) => keys.size === 1));
    const renewalsBefore = renewals();
    const waiting = await watch(cluster.nodes, periods * WAIT_SECONDS);
    const rate = (renewals() - renewalsBefore) / (periods * WAIT_SECONDS);
    const woken = devices.slice(0, WOKEN_DEVICES);
    await addTo(woken, "second");
    await until("the devices have their changes", () => woken.every(({ keys }) => keys.size === 2));
    return { waiting, rate };
  };
  try {
    const { waiting, rate } = await Promise.race([measure(), Promise.all(following) as Promise<never>]);
    const row = (name: string, figure: (usage: Usage) => number): [string, number, number] => [
      name,
      figure(before),
      figure(waiting),
    ];
    printTable(
      `${count} idle devices at one node, for ${periods * WAIT_SECONDS} s`,
      ["Before", "With the devices"],
      [
        row("Its highest anonymous memory, MiB (target: 300)", ({ anonymousMiB }) => anonymousMiB),
        row("The same with its mapped files", ({ residentMiB }) => residentMiB),
        row("Its CPU, cores (target: 0.1)", ({ cores }) => cores[0] ?? Number.NaN),
        row("CPU of the other two together", ({ cores }) => cores.slice(1).reduce((sum, each) => sum + each)),
        ["Renewals a second", 0, rate],
        ["Connections opened", 0, devices.reduce((sum, { connections }) => sum + connections, 0)],
      ],
    );
  } finally {
    for (const device of devices) device.close();
  }
}

/** The CPU of each node, and the memory of the first, which is sampled every second. */
async function watch(nodes: Child[], seconds: number): Promise<Usage> {
  const begun = performance.now();
  const used = nodes.map((node) => node.cpuSeconds());
  let anonymousMiB = 0;
  let residentMiB = 0;
  for (let second = 1; second <= seconds; second++) {
    await delay(Math.max(0, begun + second * 1000 - performance.now()));
    anonymousMiB = Math.max(anonymousMiB, nodes[0]?.memoryMiB("RssAnon") ?? Number.NaN);
    residentMiB = Math.max(residentMiB, nodes[0]?.memoryMiB("VmRSS") ?? Number.NaN);
  }
  const elapsed = (performance.now() - begun) / 1000;
  const cores = nodes.map((node, index) => (node.cpuSeconds() - (used[index] ?? 0)) / elapsed);
  return { cores, anonymousMiB, residentMiB };
}

class Device {
  readonly collection: string;
  /** The feed may deliver a change more than once. */
  readonly keys = new Set<string>();
  renewals = 0;
  connections = 0;
  readonly #url: string;
  readonly #origin: string;
  readonly #token: string;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });
  #preflightExpiresAt = 0;
  #isClosed = false;

  constructor(cluster: Cluster, user: string) {
    this.collection = `user:${user}`;
    this.#url = `${cluster.url(0)}/v1/buckets/${BUCKET}/changes`;
    this.#origin = cluster.origin;
    this.#token = cluster.token(user, this.collection);
  }

  /** Pulls, waits until there is a change, and starts again. Ends only by failing, also when the device is closed. */
  async follow(): Promise<never> {
    for (let cursor: string | undefined; ;) {
      const page = await this.#changes({ cursor });
      for (const { key } of page.changes) this.keys.add(key);
      cursor = page.cursor;
      if (page.caught_up) await this.#awaitChange(cursor);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  async #awaitChange(cursor: string): Promise<void> {
    for (;;) {
      const page = await this.#changes({ cursor, wait: `${WAIT_SECONDS}s`, page_size: 1 });
      if (page.changes.length > 0 || page.resets || !page.caught_up) return;
      cursor = page.cursor;
      this.renewals++;
      await delay(EMPTY_PAGE_PAUSE_MS);
    }
  }

  async #changes(options: { cursor?: string; wait?: string; page_size?: number }): Promise<Page> {
    if (performance.now() >= this.#preflightExpiresAt) {
      const asked = { "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization" };
      const [{ headers }] = await this.#call("OPTIONS", asked);
      const seconds = Number(headers["access-control-max-age"] ?? PREFLIGHT_DEFAULT_SECONDS);
      this.#preflightExpiresAt = performance.now() + seconds * 1000;
    }
    const headers = { Authorization: `Bearer ${this.#token}`, "Content-Type": "text/plain;charset=UTF-8" };
    const [, body] = await this.#call("POST", headers, JSON.stringify({ collection: this.collection, ...options }));
    return JSON.parse(body);
  }

  async #call(method: string, own: Record<string, string>, body?: string): Promise<[IncomingMessage, string]> {
    if (this.#isClosed) throw new Error("the device is closed");
    const headers = { ...BROWSER_HEADERS, Origin: this.#origin, Referer: `${this.#origin}/`, ...own };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const sent = request(this.#url, { method, headers, agent: this.#agent }, resolve).on("error", reject);
      sent.once("socket", () => {
        if (!sent.reusedSocket) this.connections++;
      });
      sent.end(body);
    });
    const answer = await text(response);
    if (response.statusCode !== 200 && response.statusCode !== 204) {
      throw new Error(`${method} for ${this.collection} got status ${response.statusCode}: ${answer}`);
    }
    return [response, answer];
  }
}
