// Waits for conditions in the tests.

import { setTimeout as sleep } from "node:timers/promises";

/** It is long, because the machine may be busy. */
export const WAIT_MS_MAX = 120_000;

/** Repeats `check` until it no longer throws. */
export async function eventually(check: () => unknown): Promise<void> {
  for (const deadline = Date.now() + WAIT_MS_MAX; ; await sleep(100)) {
    try {
      await check();
      return;
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}
