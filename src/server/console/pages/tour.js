// A tour for newcomers, on the real cluster: a resolver, a conflict that it merges, and one that it cannot.
//
// Invariant: the tour writes only to its own bucket, and each step can be repeated.

import { PLUGIN_TIMEOUT_MS, call, upload } from "../data/api.js";
import { base64OfText, keyOfText } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { form } from "../views/actions.js";
import { h } from "../views/dom.js";
import { answerView } from "../views/explanation.js";
import { card, code, heading, hint, link, notice, pluginLink, row } from "../views/widgets.js";

const BUCKET = "tour-carts";
const RESOLVER_FILE = "shopping-cart.wasm";

export function tourPage() {
  const content = [
    heading("Tour", [
      "Three steps on this cluster, in the bucket ",
      code(BUCKET),
      ". They require the administrator role.",
    ]),
    step({
      title: "1. Give a bucket a resolver",
      text: "A resolver is a WebAssembly function: siblings in, one value out. This one merges shopping carts. The cluster tests its merge laws before running it.",
      submit: "Upload the resolver and create the bucket",
      busy: "Compiling and checking…",
      run: prepare,
    }),
    step({
      title: "2. Create a conflict and see it merged",
      text: "Anna's cart has milk. Her phone adds bread while her laptop adds eggs, and neither sees the other's write.",
      submit: "Write from both devices",
      run: mergedConflict,
    }),
    step({
      title: "3. Create a conflict to resolve by hand",
      text: "One of Ben's devices adds a coupon, a field that the resolver does not know. It keeps both siblings instead of dropping data.",
      submit: "Write carts that cannot be merged",
      run: unresolvedConflict,
    }),
    hint("To clean up: ", code(`rejoin bucket remove ${BUCKET} --force`)),
  ];
  return { title: "Tour", content };
}

function step({ title, text, run, ...labels }) {
  const outcome = h("div", { role: "status" });
  const show = async () => outcome.replaceChildren(h("div", { class: "stack" }, await run()));
  return card(title, h("p", {}, text), form({ ...labels, run: show }), outcome);
}

async function prepare() {
  if (!cluster.bucket(BUCKET)) {
    const { plugin } = await upload(await (await fetch(RESOLVER_FILE)).blob());
    const quorum = Math.min(2, cluster.nodes.length);
    const properties = { resolver: { plugin: plugin.digest }, edits: false, r: quorum, w: quorum };
    await call("Buckets/Create", { bucket: BUCKET, properties }, { timeoutMs: PLUGIN_TIMEOUT_MS });
    await cluster.refresh();
  }
  const resolver = cluster.bucket(BUCKET)?.properties.resolver;
  return notice("good", "The bucket is ready.", resolver && ["Its resolver is ", pluginLink(resolver.plugin), "."]);
}

async function mergedConflict() {
  const params = { bucket: BUCKET, key: "anna" };
  const explained = await writeConcurrently(params.key, { items: { milk: 1 } }, [
    { items: { bread: 2, milk: 1 } },
    { items: { eggs: 12, milk: 1 } },
  ]);
  return [answerView(explained, params), row(link("Open this key", "keys", params, "button"))];
}

async function unresolvedConflict() {
  const params = { bucket: BUCKET, key: "ben" };
  const explained = await writeConcurrently(params.key, { items: { tea: 1 } }, [
    { items: { honey: 1, tea: 1 } },
    { coupon: "SPRING", items: { tea: 3 } },
  ]);
  return answerView(explained, params);
}

/** Stores `first`, then each of `edits` with the context of `first`, as clients do that have not seen each other. */
async function writeConcurrently(name, first, edits) {
  await prepare();
  const target = { bucket: BUCKET, key: keyOfText(name) };
  const put = (cart, { context }) =>
    call("Kv/Put", { ...target, context, value: base64OfText(JSON.stringify(cart)), content_type: "application/json" });
  const seen = await put(first, await call("Kv/Get", target));
  for (const cart of edits) await put(cart, seen);
  return call("Cluster/Explain", target);
}
