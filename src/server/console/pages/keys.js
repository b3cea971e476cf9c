// The data browser: the keys of a bucket in order, with a preview of each value, and the selected key beside them.

import { keyOfText, textOf, textOfKey, visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { KeyPages } from "../data/key-pages.js";
import { coalesce } from "../data/schedule.js";
import { watch } from "../data/watch.js";
import { h } from "../views/dom.js";
import { plural, size } from "../views/format.js";
import { applyOperation, putValue } from "../views/key-actions.js";
import { KeyList, chosenBucket, placeholder } from "../views/key-list.js";
import { keyView } from "../views/key.js";
import {
  badge,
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

const SUMMARY = "Browse, edit and delete the keys of a bucket.";
const SCAN_PAUSE_MS = 1_000;
const PREVIEW_CHARACTERS = 120;
const ORDERS = [
  ["ascending", "Ascending"],
  ["descending", "Descending"],
];

export function keysPage(params, signal) {
  const bucket = chosenBucket(params);
  if (!bucket) {
    const content = [
      heading("Keys", SUMMARY),
      empty("No buckets", "The tour creates a bucket with a merged key.", tourLink()),
    ];
    return { title: "Keys", content };
  }
  if (!cluster.bucket(bucket)) return missingPage("bucket", bucket);

  const pages = new KeyPages(bucket, signal);
  const render = () => list.show((pages.items ?? []).map(entry), footer(pages, render));
  const rescan = coalesce(signal, SCAN_PAUSE_MS, () => pages.read().then(render));
  const refresh = () => {
    rescan();
    list.recheck();
  };
  const list = new KeyList({
    path: "keys",
    params: { ...params, bucket },
    signal,
    open: (address, viewing) => keyView(address, viewing, refresh),
    placeholder: placeholder("Select a key to see its value."),
  });
  watch("Kv/Watch", bucket, signal, {
    onNodes: (watched) => list.showWatched(watched),
    onResync: refresh,
    onEvent({ changed }) {
      if (pages.mayShow(changed.key)) rescan();
      if (textOfKey(changed.key) === list.selected) list.recheck();
    },
  });
  render();

  const onWritten = (key) => {
    list.select(key);
    rescan();
  };
  const { type } = cluster.bucket(bucket).properties;
  const write = type
    ? button("Apply an operation to a key", () => applyOperation({ bucket, key: "" }, type, onWritten))
    : button("Put a value", () => putValue(bucket, onWritten));
  return { title: "Keys", content: [heading("Keys", SUMMARY, write), list.element(finder(pages, list, render))] };
}

function finder(pages, list, render) {
  const input = h("input", { type: "search", autocomplete: "off", spellcheck: "false" });
  const search = (event) => {
    event.preventDefault();
    pages.restart({ prefix: keyOfText(input.value), descending: order.value === "descending" }).then(render);
  };
  const order = select({ onchange: search, "aria-label": "Order" }, ORDERS);
  const open = () => (input.value ? list.select(input.value) : input.focus());
  return h(
    "form",
    { class: "stack finder", onsubmit: search },
    field("Prefix or key", input),
    row(h("button", { class: "button" }, "List"), button("Open", open), order),
  );
}

function entry({ key, values, error }) {
  if (error) return { key: textOfKey(key), content: badge("bad", "no view") };
  const content =
    values.length > 1
      ? badge("warn", plural(values.length, "sibling"))
      : h("small", { class: "preview" }, preview(values[0].value));
  return { key: textOfKey(key), content };
}

function preview(base64) {
  const text = textOf(base64);
  if (text === undefined) return `binary, ${size(atob(base64).length)}`;
  return visible(text.slice(0, PREVIEW_CHARACTERS).replace(/\s+/g, " ")).trim() || "empty";
}

function footer(pages, render) {
  const { items, problem, hasPrevious, hasNext } = pages;
  if (!items) return hint("Loading…");
  const turn = (text, turning) => button(text, () => turning().then(render));
  return [
    problem ? problemNotice(problem) : items.length === 0 && hint(hasNext ? "No keys on this page." : "No keys."),
    row(hasPrevious && turn("Previous page", () => pages.previous()), hasNext && turn("Next page", () => pages.next())),
  ];
}
