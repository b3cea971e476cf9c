// Rates and percentiles over time, from the samples of `Cluster.Metrics`. The names are those of docs/metrics.md.
//
// Nodes keep no history, so it starts when the console is opened. Each sample has the added label `node`. A filter maps labels
// to a value, or to a function that tests one.

/** How much history is kept. */
const HISTORY_MS = 5 * 60_000;
/** The window of the figures that are shown as current. */
const RECENT_MS = 30_000;
const COUNTER = /_(total|count|sum|bucket)$/;

/** The samples of some nodes at one time, or the growth of their counters in an interval. */
class Samples {
  #byName;

  constructor(samples) {
    this.#byName = Map.groupBy(samples, (sample) => sample.name);
  }

  select(name, filter = {}) {
    const tests = Object.entries(filter);
    const passes = (value, test) => (test instanceof Function ? test(value ?? "") : test === value);
    return (this.#byName.get(name) ?? []).filter(({ labels }) =>
      tests.every(([label, test]) => passes(labels[label], test)),
    );
  }

  sum(name, filter) {
    return this.select(name, filter).reduce((sum, { value }) => sum + value, 0);
  }

  max(name, filter) {
    return this.select(name, filter).reduce((max, { value }) => Math.max(max, value), 0);
  }
}

export class MetricHistory {
  /** The latest samples of the nodes that answered. */
  now = new Samples([]);
  /** Each is `{ at, seconds, growth }`, oldest first. */
  #intervals = [];
  #counters = new Map();
  #nodes = new Set();
  #at;

  /** Adds one round of `MetricsResponse`s. */
  record(replies, at) {
    const samples = replies.flatMap(({ node, samples }) =>
      samples.map(({ name, labels, value }) => ({ name, labels: { ...labels, node }, value: Number(value) })),
    );
    const counters = new Map(
      samples.filter(({ name }) => COUNTER.test(name)).map((sample) => [seriesOf(sample), sample]),
    );
    const grown = [...counters].flatMap(([series, sample]) => this.#growthOf(series, sample));
    if (this.#nodes.size > 0) this.#intervals.push({ at, seconds: (at - this.#at) / 1000, growth: new Samples(grown) });
    this.#intervals = this.#intervals.filter((interval) => interval.at > at - HISTORY_MS);
    this.#counters = counters;
    this.#nodes = new Set(replies.map((reply) => reply.node));
    this.#at = at;
    this.now = new Samples(samples);
  }

  /** Growth per second, lately; undefined before the second round. */
  rate(name, filter) {
    return rateIn(this.#recent(), name, filter);
  }

  /** A quantile of a histogram, lately; undefined if nothing was observed. */
  quantile(name, quantile, filter) {
    return this.#quantileIn(this.#recent(), name, quantile, filter);
  }

  /** The points of a chart, each `{ at, value }`. */
  rates(name, filter) {
    return this.#points((interval) => rateIn([interval], name, filter));
  }

  quantiles(name, quantile, filter) {
    return this.#points((interval) => this.#quantileIn([interval], name, quantile, filter));
  }

  means(name, filter) {
    return this.#points(({ growth }) => {
      const count = growth.sum(`${name}_count`, filter);
      return count > 0 ? growth.sum(`${name}_sum`, filter) / count : undefined;
    });
  }

  #points(valueOf) {
    return this.#intervals.map((interval) => ({ at: interval.at, value: valueOf(interval) }));
  }

  #recent() {
    return this.#intervals.filter((interval) => interval.at > this.#at - RECENT_MS);
  }

  /** None if the counter stood still, or its node missed the previous round. A counter that fell has restarted from 0. */
  #growthOf(series, sample) {
    const before = this.#counters.get(series)?.value ?? 0;
    const value = sample.value < before ? sample.value : sample.value - before;
    return value > 0 && this.#nodes.has(sample.labels.node) ? [{ ...sample, value }] : [];
  }

  /** Interpolates within a histogram bucket, as Prometheus does. */
  #quantileIn(intervals, name, quantile, filter) {
    const rank = quantile * growthIn(intervals, `${name}_count`, filter);
    if (rank === 0) return undefined;
    const counts = new Map();
    for (const { labels, value } of intervals.flatMap(({ growth }) => growth.select(`${name}_bucket`, filter))) {
      counts.set(Number(labels.le), (counts.get(Number(labels.le)) ?? 0) + value);
    }
    let below = { bound: 0, count: 0 };
    for (const bound of this.#boundsOf(name)) {
      const count = counts.get(bound) ?? 0;
      if (count >= rank) return below.bound + ((bound - below.bound) * (rank - below.count)) / (count - below.count);
      below = { bound, count };
    }
    return below.bound;
  }

  #boundsOf(name) {
    const bounds = new Set(this.now.select(`${name}_bucket`).map(({ labels }) => Number(labels.le)));
    return [...bounds].filter(Number.isFinite).sort((a, b) => a - b);
  }
}

function growthIn(intervals, name, filter) {
  return intervals.reduce((sum, { growth }) => sum + growth.sum(name, filter), 0);
}

function rateIn(intervals, name, filter) {
  const seconds = intervals.reduce((sum, interval) => sum + interval.seconds, 0);
  return seconds > 0 ? growthIn(intervals, name, filter) / seconds : undefined;
}

function seriesOf({ name, labels }) {
  return `${name} ${Object.entries(labels).sort().join(" ")}`;
}
