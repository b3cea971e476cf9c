// One key: its value and what can be done with it, and below that how it came about and where it is stored.
//
// Invariant: Edit and Delete carry the context of the get that is on the screen.

import { call } from "../data/api.js";
import { keyOfText } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { shownSiblings } from "../data/siblings.js";
import { h, patch } from "./dom.js";
import { historyView, replicasView } from "./explanation.js";
import { applyOperation, deleteKey, editValue, editableText } from "./key-actions.js";
import { inResolverOrder, siblingsView, valueView } from "./siblings.js";
import { button, hint, link, message, notice, problemNotice, row, unconfirmedNotice } from "./widgets.js";

/** @typedef {import("./key-actions.js").Address} Address */
/** @typedef {{ siblings: object[], resolved?: { reason: string }, is_unconfirmed?: boolean }} Details */
/** @typedef {import("./key-actions.js").Found & Details} Found */

const READ_PAUSE_MS = 1_000;

/**
 * Returns the `element`, and `onChange`, to be called when the key may have changed.
 *
 * @param {Address} address
 * @param {AbortSignal} signal
 * @param {() => void} onWritten
 */
export function keyView(address, signal, onWritten) {
  const target = { bucket: address.bucket, key: keyOfText(address.key) };
  const value = h("section", { class: "stack current", "aria-label": "Value" });
  const history = h("div", { class: "stack" });
  const read = coalesce(signal, READ_PAUSE_MS, async () => {
    const get = call("Kv/Get", { ...target, with_siblings: true, allow_partial: true }, { signal });
    patch(value, await get.then((found) => currentView(address, found, onWritten), problemNotice));
    const explain = call("Cluster/Explain", target, { signal });
    patch(history, await explain.then((reply) => [historyView(reply), replicasView(reply)], problemNotice));
  });
  read();
  return { element: [value, history], onChange: read };
}

/**
 * @param {Address} address
 * @param {Found} found
 * @param {() => void} onWritten
 */
function currentView(address, found, onWritten) {
  const type = cluster.bucket(address.bucket)?.properties.type;
  const apply = type && button("Apply an operation", () => applyOperation(address, type, onWritten), "primary");
  const remove = button("Delete", () => deleteKey(address, found, onWritten));
  if (found.is_unconfirmed) return [unconfirmedNotice(), row(apply)];
  if (found.values.length === 0) {
    const why = found.siblings.length > 0 ? "The key was deleted, or has expired." : "This key has no value.";
    return [notice("plain", "Not found.", why), row(apply)];
  }
  if (found.values.length > 1) {
    const resolve = link("Resolve it in the inbox", "inbox", address);
    return [
      notice("warn", "Not merged:", message(found.resolved?.reason ?? ""), ". ", resolve),
      siblingsView(inResolverOrder(shownSiblings(address.bucket, found))),
      row(apply, remove),
    ];
  }
  const [value] = found.values;
  const edit =
    editableText(value) === undefined
      ? hint("This value is not plain text, so it cannot be edited here.")
      : button("Edit", () => editValue(address, found, onWritten), "primary");
  return [valueView("Value", { value }), row(apply || edit, remove)];
}
