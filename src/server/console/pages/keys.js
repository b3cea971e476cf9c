// The key explorer: the keys of a bucket, and why the selected one reads as it does.

import { call } from "../data/api.js";
import { keptAttributes } from "../data/attributes.js";
import { base64OfText, keyOfText, textOfKey } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { watch } from "../data/watch.js";
import { confirm } from "../views/actions.js";
import { h, patch } from "../views/dom.js";
import { answerView, mergeLogView, replicasView } from "../views/explanation.js";
import { KeyList, chosenBucket, placeholder } from "../views/key-list.js";
import {
  button,
  empty,
  field,
  heading,
  hint,
  missingPage,
  problemNotice,
  row,
  select,
  tourLink,
} from "../views/widgets.js";

const KEYS_MAX = 200;
const PAGES_MAX = 20;
const LISTING_PAUSE_MS = 1_000;
const RENDER_PAUSE_MS = 200;
const EXPLAIN_PAUSE_MS = 1_000;

export function keysPage(params, signal) {
  const bucket = chosenBucket(params);
  const summary = "What a get returns, which replicas hold it, and which merge made it.";
  if (!bucket)
    return {
      title: "Keys",
      content: [
        heading("Key explorer", summary),
        empty("No buckets", "The tour makes a bucket with a merged key.", tourLink()),
      ],
    };
  if (!cluster.bucket(bucket)) return missingPage("bucket", bucket);

  const list = new KeyList({
    path: "keys",
    params: { ...params, bucket },
    signal,
    open: keyView,
    placeholder: placeholder("Select a key to have it explained."),
  });
  const keys = new Keys(bucket, signal);
  const render = coalesce(signal, RENDER_PAUSE_MS, () =>
    list.show(
      [...keys.found].sort().map((key) => ({ key })),
      footer(keys),
    ),
  );
  const relist = coalesce(signal, LISTING_PAUSE_MS, () => keys.list().then(render));
  watch("Kv/Watch", bucket, signal, {
    onNodes: (watched) => list.showWatched(watched),
    onResync() {
      relist();
      list.recheck();
    },
    onEvent({ changed }) {
      keys.update(changed);
      if (textOfKey(changed.key) === list.selected) list.recheck();
      render();
    },
  });
  render();

  const input = h("input", { type: "search", autocomplete: "off", spellcheck: "false" });
  const search = (event) => {
    event.preventDefault();
    keys.prefix = keyOfText(input.value);
    relist();
  };
  const explain = () => (input.value ? list.select(input.value) : input.focus());
  const finder = h(
    "form",
    { class: "stack", onsubmit: search },
    field("Prefix or key", input),
    row(h("button", { class: "button" }, "List"), button("Explain", explain)),
  );
  return {
    title: "Keys",
    content: [
      heading(
        "Key explorer",
        summary,
        button("Put a value", () => put(bucket, list)),
      ),
      list.element(finder),
    ],
  };
}

/** Some keys of a bucket that begin with `prefix`, as text. */
class Keys {
  prefix = "";
  found = new Set();
  isListed = false;
  isCut = false;
  problem;
  #bucket;
  #signal;
  /** The latest `Changed` event of each key during a listing, which is newer than the listing. */
  #changes;

  constructor(bucket, signal) {
    this.#bucket = bucket;
    this.#signal = signal;
  }

  update(changed) {
    if (!atob(changed.key).startsWith(atob(this.prefix))) return;
    this.#changes?.set(changed.key, changed);
    const key = textOfKey(changed.key);
    if (!changed.is_live) this.found.delete(key);
    else if (this.found.size < KEYS_MAX) this.found.add(key);
    else this.isCut ||= !this.found.has(key);
  }

  async list() {
    const changes = (this.#changes = new Map());
    const listing = await this.#read().catch((problem) => ({ problem }));
    this.#changes = undefined;
    Object.assign(this, { isListed: true, problem: undefined }, listing);
    for (const changed of changes.values()) this.update(changed);
  }

  async #read() {
    const found = new Set();
    const request = { bucket: this.#bucket, prefix: this.prefix };
    for (let pages = 0; pages < PAGES_MAX && found.size < KEYS_MAX; pages++) {
      const page = await call(
        "Kv/ListKeys",
        { ...request, page_size: KEYS_MAX - found.size },
        { signal: this.#signal },
      );
      for (const key of page.keys) found.add(textOfKey(key));
      request.page_token = page.next_page_token;
      if (!request.page_token) break;
    }
    return { found, isCut: request.page_token !== "" };
  }
}

function footer({ found, isListed, isCut, problem }) {
  if (problem) return problemNotice(problem);
  if (!isListed) return hint("Listing…");
  if (isCut) return hint("There may be more keys. Narrow the list with a prefix.");
  return found.size === 0 && hint("No keys.");
}

function keyView(params, signal) {
  const element = h("div", { class: "stack" });
  const views = (reply) => [
    h("div", { class: "stack" }, answerView(reply, params)),
    replicasView(reply),
    mergeLogView(reply),
  ];
  const explain = coalesce(signal, EXPLAIN_PAUSE_MS, async () => {
    const request = { bucket: params.bucket, key: keyOfText(params.key) };
    patch(element, await call("Cluster/Explain", request, { signal }).then(views, problemNotice));
  });
  explain();
  return { element, onChange: explain };
}

function put(bucket, list) {
  const modes = [
    ["blind", "Without a context: concurrent with what is stored"],
    ["replace", "After a get: replaces what is stored, and keeps its type, metadata and expiry"],
  ];
  confirm({
    title: `Put a value into ${bucket}`,
    fields: [
      field(
        "Key",
        h("input", { name: "key", required: true, value: list.selected, autocomplete: "off", spellcheck: "false" }),
      ),
      field("Value", h("textarea", { name: "value", rows: 5, spellcheck: "false" })),
      field(
        "Write",
        select({ name: "mode" }, modes),
        "A put without a context to a key that has a value makes a conflict.",
      ),
    ],
    submit: "Put",
    async run({ key, value, mode }) {
      const target = { bucket, key: keyOfText(key) };
      const { context, values = [] } = mode === "replace" ? await call("Kv/Get", target) : {};
      const { coordinator } = await call("Kv/Put", {
        ...target,
        ...keptAttributes(values),
        context,
        value: base64OfText(value),
      });
      list.select(key);
      return `Stored by ${coordinator}.`;
    },
  });
}
