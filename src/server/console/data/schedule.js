// When work runs: after a pause, only while the tab is visible, or once for many triggers.

/** Resolves after `ms`, or at once when the signal aborts. */
export function sleep(ms, signal) {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    signal.addEventListener("abort", wake);
  });
}

/** Starts `work` whenever the tab becomes visible, with a signal that aborts when the tab is hidden or `signal` aborts. */
export function whileVisible(signal, work) {
  let visible;
  const follow = () => {
    visible?.abort();
    if (document.hidden || signal.aborted) return;
    visible = new AbortController();
    work(AbortSignal.any([visible.signal, signal]));
  };
  document.addEventListener("visibilitychange", follow, { signal });
  follow();
}

/** A trigger for `work`. Triggers during a run, or during the pause after it, cause one more run. */
export function coalesce(signal, pauseMs, work) {
  let isRunning = false;
  let isWanted = false;
  return async () => {
    isWanted = true;
    if (isRunning) return;
    isRunning = true;
    try {
      while (isWanted && !signal.aborted) {
        isWanted = false;
        await work();
        await sleep(pauseMs, signal);
      }
    } finally {
      isRunning = false;
    }
  };
}
