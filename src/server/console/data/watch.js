// Follows the changes of a bucket on all members, because each reports only the keys that it keeps.
//
// A browser opens six HTTP/1.1 connections to a host, for all tabs together. So a page has one watch, and a hidden tab has none.
//
// Invariant: a change on a watched node is followed by `onEvent` or `onResync`.

import { stream } from "./api.js";
import { cluster } from "./cluster.js";
import { sleep, whileVisible } from "./schedule.js";

const RETRY_MS = 5_000;
/** How long the first listing waits for the watches of slow members. Each that starts later causes another listing. */
const START_MS = 1_500;

/**
 * Watches with `Kv/Watch` or `Inbox/Watch` until the signal aborts. `onResync` asks for a listing: at the start, and whenever
 * changes were missed. `onNodes` gets the names of the nodes that are watched.
 */
export function watch(method, bucket, signal, { onEvent, onResync, onNodes }) {
  const positions = new Map();
  const watched = new Set();
  const attempted = new Set();
  let hasStarted = false;
  const start = () => {
    if (hasStarted || signal.aborted) return;
    hasStarted = true;
    onResync();
  };
  const report = (node) => {
    attempted.add(node);
    onNodes(watched);
    if (cluster.contacts.every((contact) => attempted.has(contact.node))) start();
  };

  async function follow({ node, base }, visible) {
    await cluster.identify({ node, base });
    for await (const event of stream(method, { bucket, position: positions.get(node) }, { base, signal: visible })) {
      if (hasStarted && (event.resync || !positions.has(node))) onResync();
      positions.set(node, event.position);
      if (!watched.has(node)) {
        watched.add(node);
        report(node);
      }
      if (!event.reached && !event.resync) onEvent(event);
    }
  }

  whileVisible(signal, (visible) => {
    const followed = new Set();
    cluster.subscribe(visible, () => {
      for (const contact of cluster.contacts.filter(({ node }) => !followed.has(node))) {
        followed.add(contact.node);
        follow(contact, visible)
          .catch((problem) => problem)
          .then(async (problem) => {
            watched.delete(contact.node);
            if (visible.aborted) return;
            report(contact.node);
            await sleep(RETRY_MS, visible);
            if (!problem?.isDenial) followed.delete(contact.node);
          });
      }
    });
  });
  sleep(START_MS, signal).then(start);
}
