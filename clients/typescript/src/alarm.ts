// A timer that blames no node for a pause of this process.
//
// After a long task, timers run before the answers that have arrived meanwhile are read. So an alarm waits one more turn.

export class Alarm {
  /** An alarm in the background does not keep Node running. */
  readonly isBackground: boolean;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(isBackground = false) {
    this.isBackground = isBackground;
  }

  /** Replaces the earlier setting. */
  set(ms: number, ring: () => void): void {
    this.clear();
    this.#start(Math.max(Math.ceil(ms), 0), () => this.#start(0, ring));
  }

  clear(): void {
    clearTimeout(this.#timer);
  }

  #start(ms: number, ring: () => void): void {
    this.#timer = setTimeout(ring, ms);
    // A browser's timer is a number.
    if (this.isBackground) this.#timer.unref?.();
  }
}
