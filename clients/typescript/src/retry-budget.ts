// Limits how often a client repeats a request at once after `OVERLOADED`, so that retries do not multiply the overload.
//
// Invariant: beyond a reserve, there is at most one quick retry for ten requests.

/** The requests that earn one retry. */
const REQUESTS_PER_RETRY = 10;
/** The retries that a client starts with, and the most that it can save up. */
const RESERVE = 100;

export class RetryBudget {
  /** The requests that it would take to refill the reserve. */
  #owed = 0;

  onRequest(): void {
    this.#owed = Math.max(this.#owed - 1, 0);
  }

  /** Pays for one retry, if there is enough left. */
  trySpend(): boolean {
    if (this.#owed + REQUESTS_PER_RETRY > RESERVE * REQUESTS_PER_RETRY) return false;
    this.#owed += REQUESTS_PER_RETRY;
    return true;
  }
}
