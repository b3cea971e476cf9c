// How long an attempt may be unanswered before it is late.
//
// Invariant: a time falls slowly and rises at once, so about one request in 400 is late, however slow the link or rule.

const FIRST_MS = 250;
const WAIT_MS_MIN = 25;
/** The very first answer often meets cold caches, so each of the first few may lower the time at once. */
const FIRST_ANSWERS = 4;
/** What an answer in time leaves of the waiting time. */
const DECAY = 1 - 1 / 1024;
const MARGIN = 1.5;
/** Limits what one stall can add. */
const GROWTH_MAX = 6;
/** With few requests, it would otherwise take hours until a stall is forgotten. */
const HALF_LIFE_MS = 30_000;
const KINDS_MAX = 1_024;

export class WaitingTime {
  #ms: number | undefined;
  #guessMs = FIRST_MS;
  #answeredAt = 0;
  #answers = 0;

  get ms(): number {
    return this.#ms ?? this.#guessMs;
  }

  /** `beganWithMs` is the waiting time at the start of the request. */
  onAnswer(roundTripMs: number, beganWithMs: number): void {
    const now = performance.now();
    const fadedMs = Math.max(this.ms * 0.5 ** ((now - this.#answeredAt) / HALF_LIFE_MS), 2 * roundTripMs);
    this.#answeredAt = now;
    const isEarly = ++this.#answers <= FIRST_ANSWERS;
    const leftMs = isEarly ? Math.min(this.ms, 2 * roundTripMs) : Math.min(this.ms * DECAY, fadedMs);
    if (this.#ms === undefined) this.#ms = 2 * roundTripMs;
    else if (roundTripMs <= beganWithMs) this.#ms = leftMs;
    else this.#ms = Math.max(this.#ms, Math.min(MARGIN * roundTripMs, GROWTH_MAX * beganWithMs));
    this.#ms = Math.max(this.#ms, WAIT_MS_MIN);
  }

  /** Lowers the time that holds until the first answer. */
  guessAtMost(ms: number): void {
    this.#guessMs = Math.min(this.#guessMs, ms);
  }
}

export class WaitingTimes {
  readonly probes = new WaitingTime();
  readonly #byKind = new Map<string, WaitingTime>();

  /** `kind` names a method and a bucket. */
  of(kind: string): WaitingTime {
    const known = this.#byKind.get(kind);
    if (known) return known;
    const [oldest = ""] = this.#byKind.keys();
    if (this.#byKind.size + 1 >= KINDS_MAX) this.#byKind.delete(oldest);
    const time = new WaitingTime();
    this.#byKind.set(kind, time);
    return time;
  }
}
