// A clock for tests that jumps from one timer to the next, so that the load of the machine changes no outcome.

import type { TestContext } from "node:test";
import { setImmediate } from "node:timers/promises";

interface Timer {
  at: number;
  ring(): void;
}

/** Replaces the timers and `performance.now` until the test ends. Returns the function that runs time until a result. */
export function useClock(t: TestContext): <T>(work: Promise<T>) => Promise<T> {
  const timers = new Set<Timer>();
  const real = { setTimeout, clearTimeout };
  let now = 0;
  const set = (ring: () => void, ms: number) => {
    const timer = { at: now + Math.max(ms, 1), ring };
    timers.add(timer);
    return timer;
  };
  Object.assign(globalThis, { setTimeout: set, clearTimeout: (timer: Timer) => timers.delete(timer) });
  Object.defineProperty(performance, "now", { value: () => now, configurable: true });
  t.after(() => {
    Object.assign(globalThis, real);
    Reflect.deleteProperty(performance, "now");
  });
  return async (work) => {
    let isDone = false;
    void work.catch(() => {}).then(() => (isDone = true));
    for (await setImmediate(); !isDone; await setImmediate()) {
      if (timers.size === 0) throw new Error("the work waits for nothing");
      const next = [...timers].reduce((first, timer) => (timer.at < first.at ? timer : first));
      timers.delete(next);
      now = next.at;
      next.ring();
    }
    return work;
  };
}
