// What the console knows of the cluster: polled from the node that served it, and the metrics of every member.
//
// Invariant: a member that is slow or unreachable never delays what the console's own node reports.

import { HOME, Problem, call } from "./api.js";
import { MetricHistory } from "./metrics.js";
import { sleep, whileVisible } from "./schedule.js";

const POLL_MS = 2_000;
/** How long a member that the browser could not reach is left alone. */
const UNREACHABLE_MS = 20_000;
/** Members that the browser contacts: each costs connections, and a request in every round. */
const CONTACTS_MAX = 32;
const QUESTIONS = "rejoin_guest_questions_total";
/** Calls that failed through no fault of the plugin: the node did not have it yet, or had no free worker. */
const NODE_FAILURES = ["R005", "R006"];

class Cluster {
  /** The latest `StatusResponse`, `MembersResponse` and `RingResponse`. */
  status;
  members;
  ring;
  buckets = [];
  /** `PluginStatus`es, by name and then newest version first. */
  plugins = [];
  metrics = new MetricHistory();
  /** Why there are no metrics of a node, by its name. */
  metricProblems = new Map();
  /** Why the last poll failed. */
  problem;

  #loading = Promise.withResolvers();
  /** Resolves after the first successful poll. */
  loaded = this.#loading.promise;
  #changes = new EventTarget();
  #polls = { started: 0, shown: 0 };
  #unreachableUntil = new Map();
  #denials = new Map();

  /** Polls while the tab is visible, until the signal aborts. */
  start(signal) {
    const repeat = (work) =>
      whileVisible(signal, async (visible) => {
        for (; !visible.aborted; await sleep(POLL_MS, visible)) await work();
      });
    repeat(() => this.refresh());
    this.loaded.then(() => repeat(() => this.#pollMetrics()));
  }

  /** Calls `listener` now and after each poll, until the signal aborts. */
  subscribe(signal, listener) {
    this.#changes.addEventListener("change", () => listener(), { signal });
    listener();
  }

  /** Polls now. A poll that a later one has overtaken is dropped. */
  async refresh() {
    const poll = ++this.#polls.started;
    const state = await this.#read().catch((problem) => ({ problem }));
    if (poll < this.#polls.shown) return;
    this.#polls.shown = poll;
    Object.assign(this, { problem: undefined }, state);
    if (!this.problem) this.#loading.resolve();
    this.#changes.dispatchEvent(new Event("change"));
  }

  /** The `NodeInfo`s of all nodes but former members. */
  get nodes() {
    return this.members.nodes.filter((node) => node.role !== "ROLE_PAST");
  }

  /** The names of the members' zones, sorted. */
  get zones() {
    return [...new Set(this.ring.members.map(({ zone }) => zone))].filter(Boolean).sort();
  }

  /** `up`, `suspected` or `down`, as the console's node sees it. */
  healthOf(name) {
    const node = this.members.nodes.find((node) => node.node === name);
    if (!node?.is_connected) return "down";
    const isSuspected =
      node.suspected_by.length > 0 || this.status.peers.some((peer) => peer.node === name && peer.is_suspected);
    return isSuspected ? "suspected" : "up";
  }

  bucket(name) {
    return this.buckets.find((bucket) => bucket.bucket === name);
  }

  plugin(digest) {
    return this.plugins.find((status) => status.plugin.digest === digest);
  }

  /** An estimate of the keys with siblings in a bucket: each node counts its own copies, and those of a joining node are extra. */
  keysWithSiblings({ bucket, properties }) {
    const isJoining = (name) => this.members.nodes.some(({ node, role }) => node === name && role === "ROLE_JOINING");
    const counted = ["rejoin_bucket_conflicts_open", { bucket, node: (name) => !isJoining(name) }];
    const copies = properties.replicas_per_zone * this.zones.length || properties.n;
    return Math.max(this.metrics.now.max(...counted), Math.round(this.metrics.now.sum(...counted) / copies));
  }

  /** Whether a plugin of a bucket fails: now, or on most calls since the nodes started and with no success lately. */
  isPluginFailing({ bucket, properties }) {
    const plugin = (digest) =>
      digest !== "" && [properties.resolver, properties.validator].some((bound) => bound?.plugin.startsWith(digest));
    const isFailure = (outcome) => /^R\d/.test(outcome) && !NODE_FAILURES.includes(outcome);
    const [failed, answered] = [isFailure, (outcome) => !/^R\d/.test(outcome)].map((outcome) => ({
      lately: this.metrics.rate(QUESTIONS, { bucket, plugin, outcome }) ?? 0,
      ever: this.metrics.now.sum(QUESTIONS, { bucket, plugin, outcome }),
    }));
    const isSuspended = this.metrics.now.max("rejoin_guest_breaker_open", { bucket, plugin }) > 0;
    return isSuspended || failed.lately > 0 || (failed.ever > answered.ever && answered.lately === 0);
  }

  /** The `free` and `total` bytes of a node's disk; undefined without its metrics. */
  diskOf(node) {
    const [free, total] = ["free", "size"].map((name) => this.metrics.now.sum(`rejoin_disk_${name}_bytes`, { node }));
    return total > 0 ? { node, free, total } : undefined;
  }

  /** The nodes that the browser may ask, each as `{ node, base }`, the console's own first. */
  get contacts() {
    const others = this.nodes.filter((node) => node.node !== this.status.node && node.is_connected && baseOf(node));
    const contacts = others.map((node) => ({ node: node.node, base: baseOf(node) }));
    return [{ node: this.status.node, base: HOME }, ...contacts].slice(0, CONTACTS_MAX);
  }

  /** Asks all contacts. Returns `{ node, reply }` or `{ node, problem }` for each. */
  askAll(method, request) {
    const ask = ({ node, base }) =>
      this.#ask({ node, base }, method, request).then(
        (reply) => ({ node, reply }),
        (problem) => ({ node, problem }),
      );
    return Promise.all(this.contacts.map(ask));
  }

  /** Calls a method that a page repeats. A denial is not repeated, because each one is a line in the audit log. */
  async poll(method, request = {}, base = HOME) {
    const id = JSON.stringify([base, method, request]);
    if (this.#denials.has(id)) throw this.#denials.get(id);
    return call(method, request, { base }).catch((problem) => {
      if (problem.isDenial || problem.code === "Unauthenticated") this.#denials.set(id, problem);
      throw problem;
    });
  }

  /** Rejects unless the contact's address leads to that node. Behind a tunnel or a load balancer it may lead to another. */
  async identify(contact) {
    if (contact.base !== HOME) await this.#ask(contact, "Cluster/Status");
  }

  async #ask({ node, base }, method, request) {
    const unreachable = new Problem({ code: "Unreachable", detail: `this browser cannot reach ${node} at ${base}` });
    if (performance.now() < this.#unreachableUntil.get(base)) throw unreachable;
    try {
      const reply = await this.poll(method, request, base);
      const answered = reply.node ?? (base === HOME ? node : (await this.poll("Cluster/Status", {}, base)).node);
      if (answered !== node) throw unreachable;
      return reply;
    } catch (problem) {
      if (problem.code !== "Unreachable" || base === HOME) throw problem;
      this.#unreachableUntil.set(base, performance.now() + UNREACHABLE_MS);
      throw unreachable;
    }
  }

  async #read() {
    const status = await call("Cluster/Status");
    const lists = ["Cluster/Members", "Buckets/List", "Plugins/List"].map((method) => call(method));
    const [members, { buckets }, { plugins }] = await Promise.all(lists);
    const isRingKnown =
      this.ring?.ring_hash === status.ring_hash && !members.partitions_moving && !this.members.partitions_moving;
    const ring = isRingKnown ? this.ring : await call("Cluster/Ring");
    return { status, members, ring, buckets, plugins: plugins.sort(byNameAndVersion) };
  }

  async #pollMetrics() {
    const answers = await this.askAll("Cluster/Metrics");
    this.metrics.record(
      answers.flatMap(({ reply }) => reply ?? []),
      performance.now(),
    );
    this.metricProblems = new Map(answers.filter(({ problem }) => problem).map(({ node, problem }) => [node, problem]));
    this.#changes.dispatchEvent(new Event("change"));
  }
}

export const cluster = new Cluster();

/** The scheme is always the console's own, so a token never leaves TLS. */
function baseOf({ client_address }) {
  const url = `${location.protocol}//${client_address}/`;
  return client_address && URL.canParse(url) ? `${new URL(url).origin}/` : undefined;
}

function byNameAndVersion({ plugin: a }, { plugin: b }) {
  return a.name.localeCompare(b.name) || b.version.localeCompare(a.version, "en", { numeric: true });
}
