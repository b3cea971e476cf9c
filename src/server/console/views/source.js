// The source of scripts, on the pages of a bucket and of a plugin.
//
// Invariant: a poll starts a download only if the page's plugins or their buckets have changed.

import { visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { activeScripts, bucketsWith, mayBeScript, scriptSource } from "../data/script-source.js";
import { h, patch } from "./dom.js";
import { button, card, hint, link, pluginName, problemNotice, row } from "./widgets.js";

/** @typedef {{ digest: string, buckets: string[], activeIn: string[] }} Script It is downloaded from one of `buckets`. */

/**
 * @param {string} bucket
 * @param {AbortSignal} signal
 */
export function bucketSources(bucket, signal) {
  return sourceRegion(signal, () =>
    activeScripts(bucket).map(({ digest }) => ({ digest, buckets: [bucket], activeIn: [bucket] })),
  );
}

/**
 * @param {string} digest
 * @param {AbortSignal} signal
 */
export function pluginSource(digest, signal) {
  return sourceRegion(signal, () => {
    const status = cluster.plugin(digest);
    return mayBeScript(status?.plugin) ? [{ digest, buckets: bucketsWith(digest), activeIn: status.buckets }] : [];
  });
}

/**
 * The number of each line, one below the other.
 *
 * @param {string} source
 */
export function lineNumbers(source) {
  return Array.from(source.split("\n"), (_, index) => index + 1).join("\n");
}

/**
 * @param {AbortSignal} signal
 * @param {() => Script[]} currentScripts
 */
function sourceRegion(signal, currentScripts) {
  const region = h("div", { class: "stack" });
  let requested = "";
  async function load() {
    const scripts = currentScripts();
    requested = JSON.stringify(scripts);
    region.replaceChildren();
    const cards = await Promise.all(scripts.map((script) => sourceCard(script, load)));
    if (requested === JSON.stringify(scripts)) patch(region, cards);
  }
  cluster.subscribe(signal, () => requested !== JSON.stringify(currentScripts()) && load());
  return region;
}

/**
 * @param {Script} script
 * @param {() => void} retry
 */
async function sourceCard({ digest, buckets, activeIn }, retry) {
  const title = `Source of ${pluginName(digest)}`;
  if (buckets.length === 0) return card(title, hint("The source of a script is shown once a bucket uses it."));
  const links = activeIn.map((bucket) => link(`Edit for ${bucket}`, "plugins", { bucket, edit: digest }, "button"));
  return scriptSource(digest, buckets).then(
    (source) => source !== undefined && card(title, listing(title, source), row(links)),
    (problem) => card(title, problemNotice(problem), row(button("Retry", retry))),
  );
}

/**
 * @param {string} title
 * @param {string} source
 */
function listing(title, source) {
  const text = visible(source.trimEnd());
  return h(
    "div",
    { class: "source listing", role: "group", "aria-label": title, tabindex: 0 },
    h("pre", { "aria-hidden": "true" }, lineNumbers(text)),
    h("pre", {}, text),
  );
}
