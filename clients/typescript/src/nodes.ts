// The nodes of a cluster, and in which order a request tries them.
//
// A request goes to its key's owners by rank (Dynamo 6.4), so an ordered write reaches the first primary directly. Any
// other node accepts it too, and forwards it.
//
// Invariant: the client moves to another cluster only if no node of its own answers, and all seeds lead to the same
// other one.

import { Lanes } from "./lanes.ts";
import { createClient } from "@connectrpc/connect";
import { Call, type Fleet, type Send } from "./call.ts";
import type { Attempt, Channel, Token } from "./channel.ts";
import { RefusedError } from "./errors.ts";
import { Cluster, type RingResponse } from "./gen/rejoin/v1/cluster_pb.js";
import { type Origin, withOrigin } from "./origin.ts";
import { Peer } from "./peer.ts";
import { RetryBudget } from "./retry-budget.ts";
import { type Effect, judge, type Verdict, WRONG_CLUSTER } from "./retry.ts";
import { type Route, Routing, spread } from "./routing.ts";
import { type Placement, TokenIssuer } from "./token-issuer.ts";
import { WaitingTimes } from "./waiting-times.ts";
import type { Write } from "./write-state.ts";

const TIMEOUT_MS_DEFAULT = 5_000;
/** How old the list of members may become while the client is used (Dynamo 6.4). */
const REFRESH_MS = 10_000;
/** The shortest interval between two refreshes, while the ring seems stale or addresses lead to another cluster. */
const REFRESH_MS_MIN = 500;
/** The longest deadline of a get or a put: so long may requests to a former member go on. */
const DRAIN_MS = 10_000;

const RING = { effect: "read", kind: "ring" } as const;

export type Dial = (url: string, origin: Origin) => Channel;

export interface ClusterOptions {
  /** The client addresses of one or more nodes, such as `https://db1.example:7001`. */
  nodes: string | readonly string[];
  /** Also use the other members, at the addresses that they advertise. Default: true. */
  discover?: boolean;
  /** Nodes of this zone are tried first. Needs `discover`. Default in Node: `$REJOIN_ZONE`. */
  zone?: string;
  /** How long a request may take, with all its attempts. Default: 5000. */
  timeoutMs?: number;
  token?: Token;
  /** Allows sending the token over `http://` to addresses other than loopback. */
  plainText?: "private-network";
  /** `false` sends no write tokens, even in a bucket that has them. Default: true. */
  writeTokens?: boolean;
}

export interface RequestOptions {
  /** Overrides the client's `timeoutMs`. */
  timeoutMs?: number;
  /** Rejects the request with the signal's reason, or with `UnknownOutcomeError` if a write is in flight. */
  signal?: AbortSignal;
}

export interface CallPlan extends RequestOptions, Partial<Route> {
  /** A `read` is idempotent, and so cheap that a late one is sent to another node too. */
  effect: Effect | "read";
  /** The method and the bucket. Requests of one kind share a waiting time. */
  kind?: string;
  /** Tries only these addresses, each once and without pauses. */
  onceAt?: readonly string[];
  /** The node may hold its answer back, so silence is no sign of trouble. `extraMs` is added to the timeout. */
  longPoll?: { extraMs: number };
  /** The writes that the call carries, if they may have tokens. `send` reports those that it has an answer to. */
  writes?: readonly Write[];
}

/** The end of a request that makes several calls. */
export class Deadline {
  readonly signal: AbortSignal | undefined;
  readonly #at: number;

  constructor(timeoutMs: number, signal?: AbortSignal) {
    this.signal = signal;
    this.#at = performance.now() + timeoutMs;
  }

  get hasPassed(): boolean {
    return performance.now() >= this.#at;
  }

  /** The limits of a call that may take this share of the remaining time. */
  left(share = 1): Attempt {
    return { timeoutMs: (this.#at - performance.now()) * share, signal: this.signal };
  }
}

/** The members as the last refresh found them. */
export interface Roster {
  names: string[];
  /** The addresses that the client uses to reach them, and the number of members that these should lead to. */
  urls: string[];
  count: number;
}

export class Nodes implements Fleet {
  readonly retries = new RetryBudget();
  readonly lanes = new Lanes();
  readonly waitingTimes = new WaitingTimes();
  readonly #options: ClusterOptions;
  readonly #dial: Dial;
  readonly #seeds: string[];
  readonly #peers = new Map<string, Peer>();
  readonly #closed = new AbortController();
  /** Not listeners of the signal, because Node warns of more than ten. */
  readonly #closers = new Set<(reason: unknown) => void>();
  readonly #origin: Origin = { pinned: "" };
  readonly #adoptionListeners: (() => void)[] = [];
  /** The addresses that have led to another cluster. Each is reported once. */
  readonly #foreign = new Set<string>();
  #members: string[];
  #roster: Roster = { names: [], urls: [], count: 0 };
  #routing: Routing | undefined;
  #issuer: TokenIssuer | undefined;
  /** Absent until a ring has been downloaded. */
  #ringHash: bigint | undefined;
  /** By member; empty if it is not known. */
  #addresses = new Map<string, string>();
  #refreshedAt = performance.now();
  #isRefreshing = false;
  #tokenWantedAt = -Infinity;

  constructor(options: ClusterOptions, dial: Dial) {
    this.#options = options;
    this.#dial = dial;
    this.#seeds = this.#members = parseAddresses([options.nodes].flat());
  }

  /** The addresses that together reach every member. */
  get members(): readonly string[] {
    return this.#members;
  }

  get roster(): Roster {
    return this.#roster;
  }

  /** Whether requests go to the owners of their keys. */
  get isRouting(): boolean {
    return this.#routing !== undefined;
  }

  /** Whether a bucket's description can give its writes tokens. */
  get allowsTokens(): boolean {
    return this.#options.writeTokens !== false && this.#ringHash !== undefined;
  }

  /** Keeps the ring current for a while, even without discovery. */
  onTokenWanted(): void {
    this.#tokenWantedAt = performance.now();
  }

  /** A new token for a write that goes to this address first. */
  issueToken(placement: Placement, url: string): Uint8Array | undefined {
    const members = placement.isLocal ? this.#routing?.order(placement) : undefined;
    const asked = members?.find((node) => this.#addresses.get(node) === url);
    return this.#issuer?.issue(placement, asked);
  }

  deadline({ timeoutMs, signal }: RequestOptions, extraMs = 0): Deadline {
    return new Deadline((timeoutMs ?? this.#options.timeoutMs ?? TIMEOUT_MS_DEFAULT) + extraMs, signal);
  }

  /** Calls `close` when the client is closed, unless the signal is aborted before. */
  onClose(close: (reason: unknown) => void, until: AbortSignal): void {
    this.#closed.signal.throwIfAborted();
    this.#closers.add(close);
    until.addEventListener("abort", () => this.#closers.delete(close));
  }

  /** Calls `listener` whenever the client has moved to another cluster. */
  onAdoption(listener: () => void): void {
    this.#adoptionListeners.push(listener);
  }

  peer(url: string): Peer {
    this.#closed.signal.throwIfAborted();
    let peer = this.#peers.get(url);
    if (!peer) {
      checkTokenIsProtected(url, this.#options);
      peer = new Peer(url, () => this.#dial(url, this.#origin), this.waitingTimes.probes);
      this.#peers.set(url, peer);
    }
    return peer;
  }

  isDoubted(url: string): boolean {
    return this.#peers.get(url)?.isDoubted ?? false;
  }

  probeIfDue(urls: readonly string[]): void {
    for (const url of urls) this.#peers.get(url)?.probeIfDue();
  }

  /** Asks a node for the members. */
  async start(): Promise<void> {
    const [url, ring] = await this.call(RING, async ({ transport, url }, attempt) => {
      return [url, await createClient(Cluster, transport).ring({}, attempt)] as const;
    });
    this.#take(url, ring);
  }

  /** Refreshes an old list of members in the background. After a failure the old list stays in use. */
  refreshIfOld(): void {
    if (this.#followsRing) this.#refreshIfOlder(REFRESH_MS);
  }

  /** Takes the `ringHash` of a reply, which also differs if the write's token names an old process. */
  onRingHash(hash: bigint): void {
    if (hash && hash !== this.#ringHash) this.onStaleRing();
  }

  onStaleRing(): void {
    if (this.#followsRing) this.#refreshIfOlder(REFRESH_MS_MIN);
  }

  /** Doubts an address that leads to another cluster, and checks whether the client's own is still there. */
  onForeign(url: string): void {
    this.#peers.get(url)?.doubt();
    this.#refreshIfOlder(REFRESH_MS_MIN);
    if (this.#foreign.has(url)) return;
    this.#foreign.add(url);
    const advice = "check the nodes' `advertise_client`, or turn `discover` off";
    console.warn(`rejoin: ${url} leads to a node of another cluster, and is avoided; ${advice}`);
  }

  /** Runs `send` at one node after another, until it succeeds or may not be repeated. */
  async call<T>(plan: CallPlan, send: Send<T>): Promise<T> {
    this.refreshIfOld();
    this.retries.onRequest();
    const urls = plan.onceAt ?? this.#candidates(plan);
    this.probeIfDue(urls);
    return new Call(this, plan, this.deadline(plan, plan.longPoll?.extraMs), urls, send).run();
  }

  close(): void {
    this.#closed.abort(new RefusedError({ reason: "CLOSED", message: "the client is closed; connect again" }));
    for (const close of this.#closers) close(this.#closed.signal.reason);
    for (const peer of this.#peers.values()) peer.close();
  }

  /** Without discovery, only tokens need a current ring. */
  get #followsRing(): boolean {
    return this.#options.discover !== false || performance.now() - this.#tokenWantedAt < REFRESH_MS;
  }

  #refreshIfOlder(ageMs: number): void {
    if (this.#isRefreshing || performance.now() - this.#refreshedAt < ageMs) return;
    this.#refreshedAt = performance.now();
    this.#isRefreshing = true;
    this.#refresh()
      .catch(() => {})
      .finally(() => (this.#isRefreshing = false));
  }

  /** Asks each node once and without pauses, because requests may be waiting for an adoption. */
  async #refresh(): Promise<void> {
    const urls = this.#candidates({});
    const { answer, failures } = await this.#askRing(urls, this.#origin.pinned);
    if (answer) return this.#take(answer.url, answer.ring);
    const hasMetForeign = failures.some(({ error }) => error.reason === WRONG_CLUSTER);
    const areAllDown = failures.length === urls.length && failures.every(({ isNodeDown }) => isNodeDown);
    if (hasMetForeign && areAllDown) await this.#adopt();
  }

  /** Moves to the cluster that all seeds belong to, if there is one: ours was wiped, or restored into a new one. */
  async #adopt(): Promise<void> {
    const [first, ...others] = this.#seeds;
    const ring = (await this.#askRing([first!], "")).answer?.ring;
    if (!ring?.members.length) return;
    for (const url of others) {
      const other = (await this.#askRing([url], ring.origin)).answer?.ring;
      // Every node accepts the empty origin, so there the answers must agree.
      if (!other || (!ring.origin && other.origin)) return;
    }
    this.#take(first!, ring);
    this.#origin.pinned = ring.origin;
    for (const peer of this.#peers.values()) peer.trust();
    for (const listener of this.#adoptionListeners) listener();
    console.warn(
      "rejoin: no node of the cluster answers, and all given addresses lead to another one; this client now uses that cluster",
    );
  }

  async #askRing(onceAt: string[], origin: string) {
    const failures: Verdict[] = [];
    const ask: Send<{ url: string; ring: RingResponse }> = async ({ transport, url }, attempt) => {
      try {
        const options = { ...attempt, contextValues: withOrigin(origin) };
        return { url, ring: await createClient(Cluster, transport).ring({}, options) };
      } catch (cause) {
        failures.push(judge(cause, "read", url));
        throw cause;
      }
    };
    return { answer: await this.call({ ...RING, onceAt }, ask).catch(() => undefined), failures };
  }

  #take(asked: string, ring: RingResponse): void {
    // A reply without an origin does not unpin the client.
    this.#origin.pinned = ring.origin || this.#origin.pinned;
    this.#ringHash = ring.ringHash;
    this.#issuer = ring.tokenTimeMs && this.#options.writeTokens !== false ? new TokenIssuer(ring) : undefined;
    // The scheme is the seeds', so a node cannot make a TLS client send its token in plain text.
    const scheme = new URL(asked).protocol;
    const members = ring.members.map(({ node, address }) => ({ node, url: address && `${scheme}//${address}` }));
    const names = members.map(({ node }) => node);
    if (this.#options.discover === false || members.length === 0) {
      this.#roster = { names, urls: this.#members, count: names.length };
      return;
    }
    this.#members = parseAddresses(members.flatMap(({ url }) => url || this.#seeds));
    // A member whose address is not known yet is like one that is down.
    const urls = members.flatMap(({ url }) => (url ? new URL(url).origin : []));
    this.#roster = { names, urls, count: urls.length };
    this.#addresses = new Map(members.map(({ node, url }) => [node, url && new URL(url).origin]));
    this.#routing = new Routing(ring, this.#options.zone);
    for (const [url, peer] of this.#peers) {
      if (this.#members.includes(url) || this.#seeds.includes(url)) continue;
      this.#peers.delete(url);
      this.#retire(peer);
    }
  }

  /** Closing it now would leave the outcome of its writes unknown. The signal's timer does not keep Node running. */
  #retire(peer: Peer): void {
    const drained = AbortSignal.timeout(DRAIN_MS);
    drained.addEventListener("abort", () => peer.close());
    this.onClose(() => peer.close(), drained);
  }

  /** Members; then the seeds. */
  #candidates(route: Partial<Route>): string[] {
    const members = this.#routing?.order(route).flatMap((node) => this.#addresses.get(node) || []);
    return [...new Set([...(members ?? spread(this.#seeds, route.key)), ...this.#seeds])];
  }
}

/** Resolves after `ms`, or as soon as the signal is aborted. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, signal?.aborted ? 0 : Math.max(ms, 0));
    signal?.addEventListener("abort", wake);
  });
}

function parseAddresses(addresses: readonly string[]): string[] {
  const schemes = new Set(addresses.map((address) => /^https?(?=:\/\/)/.exec(address)?.[0]));
  if (schemes.size !== 1 || schemes.has(undefined)) {
    throw new TypeError(`give one or more nodes, all http://HOST:PORT or all https://HOST:PORT; got "${addresses}"`);
  }
  return [...new Set(addresses.map((address) => new URL(address).origin))];
}

function checkTokenIsProtected(url: string, { token, plainText }: ClusterOptions): void {
  const { protocol, hostname } = new URL(url);
  const isLoopback = /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
  if (token === undefined || protocol === "https:" || isLoopback || plainText === "private-network") return;
  throw new TypeError(`the token would go to ${url} in plain text; use https://, or set plainText: "private-network"`);
}
