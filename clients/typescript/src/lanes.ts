// Steers the attempts of a client that knows only a load balancer around a node that is lost behind it.
//
// Invariant: the lanes of one request's attempts are consecutive, so a balancer can send each to another node.

/** Every number of nodes up to 16 divides it. */
const LANES = 720_720;
/** A copy that wins adds this to the detour, and each request takes 1 from it. So repeats stay within their budget. */
const DETOUR_STEP = 10;
const DETOUR_MAX = 100;
/** Above this, first attempts have a lane too. */
const DETOUR_FROM = 30;

export class Lanes {
  /** That of the latest success. */
  #good = 0;
  #detour = 0;

  /** `previous` is the lane of the request's last attempt. */
  choose(isFirst: boolean, previous: number | undefined): number | undefined {
    if (isFirst) {
      const detour = this.#detour;
      this.#detour = Math.max(detour - 1, 0);
      if (detour <= DETOUR_FROM) return undefined;
    }
    return previous === undefined ? this.#good : (previous + 1) % LANES;
  }

  onSuccess(lane: number, isCopy: boolean): void {
    this.#good = lane;
    if (isCopy) this.#detour = Math.min(this.#detour + DETOUR_STEP, DETOUR_MAX);
  }
}
