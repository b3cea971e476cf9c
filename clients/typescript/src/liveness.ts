// Tells a frozen node from one that responds, before a request is committed to it.
//
// A write that a frozen node has received cannot go to another, so a node that has been quiet is probed first.
//
// Invariant: a node has one probe in flight at most, and a slow node is passed over only for one that has responded.

import { Code, ConnectError } from "@connectrpc/connect";
import type { Attempt, Channel } from "./channel.js";

/** For so long after an answer, a node gets writes without a probe. */
const SIGN_OF_LIFE_MS = 500;
/** How long a probe may take before the next node is probed too. Three frozen nodes then cost less than a second. */
const PROBE_WAIT_MS = 200;
const PROBE_TIMEOUT_MS = 10_000;
/** What a proxy answers if it does not pass probes on. */
const REFUSALS = [Code.Unimplemented, Code.NotFound, Code.Unauthenticated, Code.PermissionDenied];

/** When one node last responded, and what it has left unanswered since. */
export class Liveness {
  readonly #channel: Channel;
  readonly #waiters = new Set<() => void>();
  #probe: AbortController | undefined;
  #nextProbeAt = 0;
  #respondedAt = -Infinity;
  /** The first request and the first probe since then. */
  #askedAt = Infinity;
  #probedAt = Infinity;

  constructor(channel: Channel) {
    this.#channel = channel;
  }

  /** The index of the first node that has responded lately, or of the first that responds to a probe in time, or -1. */
  static async firstResponsive(
    urls: readonly string[],
    livenessOf: (url: string) => Liveness,
    { timeoutMs, signal }: Attempt,
  ): Promise<number> {
    const start = performance.now();
    for (let now = start; now < start + timeoutMs; now = performance.now()) {
      const probed: Liveness[] = [];
      let waitMs = Math.min(PROBE_WAIT_MS, start + timeoutMs - now);
      for (const [index, url] of urls.entries()) {
        const node = livenessOf(url);
        if (node.#respondedAt > start - SIGN_OF_LIFE_MS) return index;
        void node.#runProbe();
        probed.push(node);
        const leftMs = node.#probedAt + PROBE_WAIT_MS - now;
        if (leftMs <= 0) continue;
        waitMs = Math.min(waitMs, leftMs);
        break;
      }
      await Liveness.#anyResponse(probed, { timeoutMs: waitMs, signal });
      signal?.throwIfAborted();
    }
    return -1;
  }

  get isOverdue(): boolean {
    return performance.now() > Math.min(this.#askedAt, this.#probedAt) + PROBE_WAIT_MS;
  }

  onRequest(): void {
    this.#askedAt = Math.min(this.#askedAt, performance.now());
  }

  onResponse(): void {
    this.#respondedAt = performance.now();
    this.#askedAt = this.#probedAt = Infinity;
    for (const wake of this.#waiters) wake();
  }

  close(): void {
    this.#probe?.abort();
  }

  static #anyResponse(nodes: Liveness[], { timeoutMs, signal }: Attempt): Promise<void> {
    return new Promise((resolve) => {
      const wake = () => {
        for (const node of nodes) node.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        clearTimeout(timer);
        resolve();
      };
      const timer = setTimeout(wake, Math.ceil(timeoutMs));
      for (const node of nodes) node.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }

  async #runProbe(): Promise<void> {
    this.#probedAt = Math.min(this.#probedAt, performance.now());
    if (this.#probe || performance.now() < this.#nextProbeAt) return;
    this.#probe = new AbortController();
    try {
      await this.#channel.probe({ timeoutMs: PROBE_TIMEOUT_MS, signal: this.#probe.signal });
      this.onResponse();
    } catch (error) {
      // A prompt failure is a response too: the request will fail as quickly, and report the cause.
      const isPrompt = performance.now() <= this.#probedAt + PROBE_WAIT_MS;
      if (isPrompt || REFUSALS.includes(ConnectError.from(error).code)) this.onResponse();
      else this.#nextProbeAt = performance.now() + PROBE_WAIT_MS;
    } finally {
      this.#probe = undefined;
    }
  }
}
