// The nodes of a cluster, and how a request goes from one to the next until it has an answer.
//
// A request goes to its key's owners by rank (Dynamo 6.4), so an ordered write reaches the first primary directly. Any
// other node accepts it too, and forwards it.
//
// Invariant: a call ends by its deadline, and a write is in flight at one node at a time. A node that failed is tried
// last for a while, but never excluded. The client moves to another cluster only if no node of its own answers, and
// all seeds lead to the same other one.

import { createClient } from "@connectrpc/connect";
import type { Attempt, Channel, Token } from "./channel.js";
import { RefusedError, type RejoinError, UnavailableError } from "./errors.js";
import { Cluster, type RingResponse } from "./gen/rejoin/v1/cluster_pb.js";
import { Liveness } from "./liveness.js";
import { type Origin, withOrigin } from "./origin.js";
import { RetryBudget } from "./retry-budget.js";
import { backoffMs, type Effect, judge, NotSent, type Verdict, WRONG_CLUSTER } from "./retry.js";
import { type Route, Routing, spread } from "./routing.js";

const TIMEOUT_MS_DEFAULT = 5_000;
/** The attempts of one call, at all nodes together. */
export const ATTEMPTS_MAX = 16;
/** The longest wait for a connection. */
const CONNECT_MS_MAX = 2_000;
/** How long a node is avoided after its first failure. It doubles with each further one. */
const AVOID_MS = 1_000;
const AVOID_MS_MAX = 16_000;
/** How old the list of members may become while the client is used (Dynamo 6.4). */
const REFRESH_MS = 10_000;
/** The shortest interval between two refreshes, while addresses lead to another cluster. */
const REFRESH_MS_MIN = 500;
/** The longest deadline of a get or a put: so long may requests to a former member go on. */
const DRAIN_MS = 10_000;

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
}

export interface RequestOptions {
  /** Overrides the client's `timeoutMs`. */
  timeoutMs?: number;
  /** Rejects the request with the signal's reason, or with `UnknownOutcomeError` if a write is in flight. */
  signal?: AbortSignal;
}

export interface CallPlan extends RequestOptions, Partial<Route> {
  effect: Effect;
  /** The node may hold its answer back, so silence is no sign of trouble. `extraMs` is added to the timeout. */
  longPoll?: { extraMs: number };
}

/** The end of a request that makes several calls. */
export class Deadline {
  readonly #at: number;

  constructor(
    timeoutMs: number,
    readonly signal?: AbortSignal,
  ) {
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

interface Connection {
  channel: Channel;
  liveness: Liveness;
  failures: number;
  avoidedUntil: number;
}

export class Nodes {
  readonly #options: ClusterOptions;
  readonly #dial: Dial;
  readonly #seeds: string[];
  readonly #connections = new Map<string, Connection>();
  readonly #closed = new AbortController();
  /** Not listeners of the signal, because Node warns of more than ten. */
  readonly #closers = new Set<(reason: unknown) => void>();
  readonly #origin: Origin = { pinned: "" };
  readonly #adoptionListeners: (() => void)[] = [];
  /** The addresses that have led to another cluster. Each is reported once. */
  readonly #foreign = new Set<string>();
  readonly #retries = new RetryBudget();
  #members: string[];
  #roster: Roster = { names: [], urls: [], count: 0 };
  #routing: Routing | undefined;
  /** By member; empty if it is not known. */
  #addresses = new Map<string, string>();
  #refreshedAt = performance.now();
  #isRefreshing = false;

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

  channel(url: string): Channel {
    return this.#connection(url).channel;
  }

  /** Asks a node for the members. */
  async start(): Promise<void> {
    const [url, ring] = await this.call({ effect: "idempotent" }, async ({ transport, url }, attempt) => {
      return [url, await createClient(Cluster, transport).ring({}, attempt)] as const;
    });
    this.#take(url, ring);
  }

  /** Refreshes an old list of members in the background. After a failure the old list stays in use. */
  refreshIfOld(): void {
    if (this.#options.discover !== false) this.#refreshIfOlder(REFRESH_MS);
  }

  /** Avoids an address that leads to another cluster, and checks whether the client's own is still there. */
  onForeign(url: string): void {
    const connection = this.#connections.get(url);
    if (connection) markDown(connection);
    this.#refreshIfOlder(REFRESH_MS_MIN);
    if (this.#foreign.has(url)) return;
    this.#foreign.add(url);
    const advice = "check the nodes' `advertise_client`, or turn `discover` off";
    console.warn(`rejoin: ${url} leads to a node of another cluster, and is avoided; ${advice}`);
  }

  /** Runs `send` at one node after another, until it succeeds or may not be repeated. */
  async call<T>(plan: CallPlan, send: (channel: Channel, attempt: Attempt) => Promise<T>): Promise<T> {
    this.refreshIfOld();
    this.#retries.onRequest();
    const deadline = this.deadline(plan, plan.longPoll?.extraMs);
    const urls = this.#candidates(plan);
    let untried: string[] = [];
    let last: RejoinError | undefined;
    for (let attempts = 1; attempts <= ATTEMPTS_MAX && !deadline.hasPassed; attempts++) {
      plan.signal?.throwIfAborted();
      if (untried.length === 0) untried = [...urls];
      const livenessOf = (url: string) => this.#connection(url).liveness;
      // A read can be repeated, so it pays for a probe only after a sign of trouble.
      const needsProbe =
        urls.length > 1 && (plan.effect === "write" || attempts > 1 || livenessOf(untried[0]!).isOverdue);
      const index = needsProbe ? await Liveness.firstResponsive(untried, livenessOf, deadline.left(0.5)) : 0;
      if (index < 0) {
        const [node] = untried.splice(0);
        last ??= new UnavailableError({ reason: "UNREACHABLE", message: `${node} does not respond`, node });
        if (last instanceof RefusedError) break;
        continue;
      }
      const connection = this.#connection(untried.splice(index, 1)[0]!);
      if (!plan.longPoll) connection.liveness.onRequest();
      try {
        const result = await send(connection.channel, await begin(connection.channel, plan, deadline));
        markUp(connection);
        return result;
      } catch (cause) {
        const verdict = judge(cause, plan.effect, connection.channel.url);
        const { error, mayRetry, isNodeDown } = verdict;
        if (plan.signal?.aborted) throw error.outcome === "unknown" ? error : plan.signal.reason;
        this.#onFailure(connection, verdict);
        if (!mayRetry) throw error;
        // The answer of one node says more than the silence of the next.
        if (!isNodeDown || !last) last = error;
        if (error.reason === "OVERLOADED" && !this.#retries.trySpend()) {
          const pauseMs = backoffMs(ATTEMPTS_MAX);
          if (pauseMs >= deadline.left().timeoutMs) throw error;
          await sleep(pauseMs, plan.signal);
          continue;
        }
      }
      if (attempts < urls.length) continue;
      if (last instanceof RefusedError) break;
      await sleep(Math.min(backoffMs(attempts - urls.length + 1), deadline.left().timeoutMs), plan.signal);
    }
    throw last ?? new UnavailableError({ reason: "DEADLINE", message: "the time was up before a node was asked" });
  }

  close(): void {
    this.#closed.abort(new RefusedError({ reason: "CLOSED", message: "the client is closed; connect again" }));
    for (const close of this.#closers) close(this.#closed.signal.reason);
    for (const connection of this.#connections.values()) disconnect(connection);
  }

  #onFailure(connection: Connection, { error, isNodeDown }: Verdict): void {
    if (error.reason === WRONG_CLUSTER) this.onForeign(connection.channel.url);
    else (isNodeDown ? markDown : markUp)(connection);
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
    const failures: Verdict[] = [];
    for (const url of this.#candidates({})) {
      const { ring, failure } = await this.#askRing(url, this.#origin.pinned);
      if (ring) return this.#take(url, ring);
      failures.push(failure);
    }
    const hasMetForeign = failures.some(({ error }) => error.reason === WRONG_CLUSTER);
    if (hasMetForeign && failures.every(({ isNodeDown }) => isNodeDown)) await this.#adopt();
  }

  /** Moves to the cluster that all seeds belong to, if there is one: ours was wiped, or restored into a new one. */
  async #adopt(): Promise<void> {
    const [first, ...others] = this.#seeds;
    const { ring } = await this.#askRing(first!, "");
    if (!ring?.members.length) return;
    for (const url of others) {
      const other = (await this.#askRing(url, ring.origin)).ring;
      // Every node accepts the empty origin, so there the answers must agree.
      if (!other || (!ring.origin && other.origin)) return;
    }
    this.#take(first!, ring);
    this.#origin.pinned = ring.origin;
    for (const connection of this.#connections.values()) connection.failures = connection.avoidedUntil = 0;
    for (const listener of this.#adoptionListeners) listener();
    console.warn(
      "rejoin: no node of the cluster answers, and all given addresses lead to another one; this client now uses that cluster",
    );
  }

  async #askRing(url: string, origin: string) {
    const connection = this.#connection(url);
    const attempt = await begin(connection.channel, { effect: "idempotent" }, this.deadline({}));
    connection.liveness.onRequest();
    try {
      const cluster = createClient(Cluster, connection.channel.transport);
      const ring = await cluster.ring({}, { ...attempt, contextValues: withOrigin(origin) });
      markUp(connection);
      return { ring };
    } catch (cause) {
      const failure = judge(cause, "idempotent", url);
      this.#onFailure(connection, failure);
      return { failure };
    }
  }

  #take(asked: string, ring: RingResponse): void {
    // A member of an earlier release names no origin.
    this.#origin.pinned = ring.origin || this.#origin.pinned;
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
    for (const [url, connection] of this.#connections) {
      if (this.#members.includes(url) || this.#seeds.includes(url)) continue;
      this.#connections.delete(url);
      this.#retire(connection);
    }
  }

  /** Closing it now would leave the outcome of its writes unknown. The signal's timer does not keep Node running. */
  #retire(connection: Connection): void {
    const drained = AbortSignal.timeout(DRAIN_MS);
    drained.addEventListener("abort", () => disconnect(connection));
    this.onClose(() => disconnect(connection), drained);
  }

  #connection(url: string): Connection {
    this.#closed.signal.throwIfAborted();
    let connection = this.#connections.get(url);
    if (!connection) {
      checkTokenIsProtected(url, this.#options);
      const channel = this.#dial(url, this.#origin);
      connection = { channel, liveness: new Liveness(channel), failures: 0, avoidedUntil: 0 };
      this.#connections.set(url, connection);
    }
    return connection;
  }

  /** Members; then the seeds; then the nodes that failed recently. */
  #candidates(route: Partial<Route>): string[] {
    const members = this.#routing?.order(route).flatMap((node) => this.#addresses.get(node) || []);
    const urls = new Set([...(members ?? spread(this.#seeds, route.key)), ...this.#seeds]);
    const now = performance.now();
    const isAvoided = (url: string) => (this.#connections.get(url)?.avoidedUntil ?? 0) > now;
    return [...urls].sort((a, b) => Number(isAvoided(a)) - Number(isAvoided(b)));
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

/** The limits of the next attempt. Connects first if it is a write, because only then a failure proves anything. */
async function begin(channel: Channel, { effect, signal, longPoll }: CallPlan, deadline: Deadline): Promise<Attempt> {
  const leftMs = (share: number) => Math.max(1, Math.ceil(deadline.left(share).timeoutMs));
  if (effect === "idempotent") {
    // Half of the time, so that a node that hangs leaves some for the next. A long wait is not halved.
    const isWaitAhead = longPoll && leftMs(1) > longPoll.extraMs;
    return { timeoutMs: leftMs(0.5) + (isWaitAhead ? longPoll.extraMs / 2 : 0), signal };
  }
  try {
    await channel.open({ timeoutMs: Math.min(leftMs(0.5), CONNECT_MS_MAX), signal });
    signal?.throwIfAborted();
  } catch (cause) {
    throw new NotSent(cause);
  }
  return { timeoutMs: leftMs(1), signal };
}

function disconnect({ channel, liveness }: Connection): void {
  liveness.close();
  channel.close();
}

function markUp(connection: Connection): void {
  connection.liveness.onResponse();
  connection.failures = connection.avoidedUntil = 0;
}

/** Requests that fail together count as one failure. */
function markDown(connection: Connection): void {
  if (connection.avoidedUntil > performance.now()) return;
  connection.avoidedUntil = performance.now() + Math.min(AVOID_MS * 2 ** connection.failures++, AVOID_MS_MAX);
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
