// The layout that the inbox and the data browser share: a bucket, a live list of its keys, and the selected key beside it.
//
// Selecting a key changes the address but keeps the page, because a listing can read every record of the bucket.

import { cluster } from "../data/cluster.js";
import { h, patch } from "./dom.js";
import { names, plural } from "./format.js";
import { address, hint } from "./widgets.js";

const BUCKETS_UNFOLDED_MAX = 5;

export class KeyList {
  /** The text of the selected key. */
  selected;
  #options;
  #view;
  #viewing;
  #entries = [];
  #state = h("p", { class: "muted" });
  #list = h("ul", { class: "keys" });
  #footer = h("div", { class: "stack" });
  #detail = h("section", { class: "stack detail", tabindex: -1, "aria-label": "Selected key" });

  /** `open(params, signal)` returns the `element` and the `onChange` of a key's view. `placeholder` stands in for it. */
  constructor({ path, params, signal, open, placeholder }) {
    this.#options = { path, bucket: params.bucket, signal, open };
    this.#detail.append(placeholder);
    if (params.key) this.#open(params.key);
  }

  /** The whole layout, with `controls` above the list. */
  element(controls) {
    const side = h(
      "section",
      { class: "card", "aria-label": "Keys" },
      this.#bucketField(),
      controls,
      this.#state,
      this.#list,
      this.#footer,
    );
    return h("div", { class: "split" }, side, this.#detail);
  }

  /** Each entry is `{ key, content }`, with the key as text. */
  show(entries, footer) {
    this.#entries = entries;
    patch(this.#footer, footer);
    this.#renderList();
  }

  showWatched(watched) {
    const missed = cluster.nodes.map(({ node }) => node).filter((node) => !watched.has(node));
    patch(this.#state, [
      h(
        "span",
        { class: `state ${missed.length > 0 ? "warn" : "good"}` },
        watched.size > 0 ? `Watching ${plural(watched.size, "node")}` : "Not watching",
      ),
      watched.size > 0 && missed.length > 0 && `, but not ${names(missed)}`,
    ]);
  }

  select(key) {
    const { path, bucket } = this.#options;
    history.replaceState(null, "", address(path, { bucket, key }));
    this.#open(key);
    this.#renderList();
    this.#detail.focus();
  }

  /** Tells the view of the selected key that it may have changed. */
  recheck() {
    this.#view?.onChange();
  }

  #open(key) {
    const { bucket, signal, open } = this.#options;
    this.#viewing?.abort();
    this.#viewing = new AbortController();
    this.selected = key;
    this.#view = open({ bucket, key }, AbortSignal.any([signal, this.#viewing.signal]));
    this.#detail.replaceChildren(h("h2", { class: "key" }, key), ...[this.#view.element].flat());
  }

  #renderList() {
    const item = ({ key, content }) => {
      const attributes = {
        type: "button",
        "aria-current": key === this.selected && "true",
        onclick: () => this.select(key),
      };
      return h("li", {}, h("button", attributes, h("span", { class: "key" }, key), content));
    };
    patch(this.#list, this.#entries.map(item));
  }

  /** Links and not a `select`, whose arrow keys would start a listing of each bucket that they pass. */
  #bucketField() {
    const { path, bucket: current, signal } = this.#options;
    const links = h("div", { class: "menu" });
    cluster.subscribe(signal, () => {
      const entry = (bucket) => {
        const siblings = cluster.keysWithSiblings(bucket);
        const attributes = {
          href: address(path, { bucket: bucket.bucket }),
          "aria-current": bucket.bucket === current && "true",
        };
        return h("a", attributes, bucket.bucket, siblings > 0 && h("small", {}, `${siblings} with siblings`));
      };
      patch(links, cluster.buckets.map(entry));
    });
    const open = cluster.buckets.length > 1 && cluster.buckets.length <= BUCKETS_UNFOLDED_MAX;
    return h(
      "details",
      { class: "chooser", open },
      h("summary", {}, h("small", {}, "Bucket "), h("strong", {}, current)),
      links,
    );
  }
}

/** The bucket that an address names, or else the one that most needs a look. */
export function chosenBucket(params) {
  const [busiest] = cluster.buckets.toSorted((a, b) => cluster.keysWithSiblings(b) - cluster.keysWithSiblings(a));
  return params.bucket ?? busiest?.bucket;
}

export function placeholder(text) {
  return h("div", { class: "empty" }, hint(text));
}
