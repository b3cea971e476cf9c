// Limits how often a client repeats a late read, or a request after `OVERLOADED`, so that it multiplies no overload.
//
// Invariant: beyond a reserve, there is at most one quick retry for ten requests.

/** The requests that earn one retry. */
const REQUESTS_PER_RETRY = 10;
/** The retries that a client starts with, and the most that it can save up. */
const RESERVE = 100;
/** For so long after `OVERLOADED`, lateness is put down to load. */
const OVERLOAD_MS = 1_000;

export class RetryBudget {
  /** The requests that it would take to refill the reserve. */
  #owed = 0;
  #overloadedAt = -Infinity;

  onRequest(): void {
    this.#owed = Math.max(this.#owed - 1, 0);
  }

  onOverloaded(): void {
    this.#overloadedAt = performance.now();
  }

  /** Pays for the repeat of a late read, if one may be sent now. */
  tryRepeat(): boolean {
    return performance.now() >= this.#overloadedAt + OVERLOAD_MS && this.trySpend();
  }

  /** Pays for one retry, if there is enough left. */
  trySpend(): boolean {
    if (this.#owed + REQUESTS_PER_RETRY > RESERVE * REQUESTS_PER_RETRY) return false;
    this.#owed += REQUESTS_PER_RETRY;
    return true;
  }
}
