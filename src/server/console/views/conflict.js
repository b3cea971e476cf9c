// One conflict of the inbox: its siblings, a dry run of a resolver, and the put that resolves it.
//
// Invariant: the put carries the context of the get that is on the screen. A write that arrives meanwhile is
// announced, and is not replaced.

import { PLUGIN_TIMEOUT_MS, call } from "../data/api.js";
import { keptAttributes } from "../data/attributes.js";
import { base64OfText, keyOfText, textOf, textOfKey } from "../data/bytes.js";
import { coalesce } from "../data/schedule.js";
import { shownSiblings } from "../data/siblings.js";
import { announce, confirm, form } from "./actions.js";
import { paramsField, pluginField, resolvers } from "./bindings.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { inResolverOrder, letterOf, siblingsView, valueView } from "./siblings.js";
import {
  button,
  card,
  code,
  columns,
  field,
  hint,
  link,
  message,
  notice,
  pluginName,
  problemNotice,
  row,
  unconfirmedNotice,
} from "./widgets.js";

const RECHECK_PAUSE_MS = 1_000;

/** Returns the `element`, and `onChange`, to be called when the key may have changed. */
export function conflictView(params, signal) {
  const target = { bucket: params.bucket, key: keyOfText(params.key) };
  const get = () => call("Kv/Get", { ...target, with_siblings: true, allow_partial: true }, { signal });
  const staleness = h("div", { role: "status" });
  const body = h("div", { class: "stack" });
  /** A promise of the `GetResponse` on the screen, or of undefined if the get failed. */
  let shown;

  function load() {
    shown = get().then(show, (problem) => body.replaceChildren(problemNotice(problem)));
    return shown;
  }

  function show(found) {
    staleness.replaceChildren();
    if (found.is_unconfirmed) body.replaceChildren(unconfirmedNotice());
    else body.replaceChildren(found.values.length > 1 ? unresolved(target, found, onResolved) : settled(params));
    return found;
  }

  async function onResolved({ siblings }) {
    announce(
      siblings > 1 ? "Stored. A write that you had not seen remains as a sibling." : "The conflict is resolved.",
    );
    await load();
    body.closest("[tabindex]")?.focus();
  }

  const onChange = coalesce(signal, RECHECK_PAUSE_MS, async () => {
    const compared = shown;
    const before = await compared;
    if (!before || before.values.length < 2) return load();
    const now = await get().catch(() => before);
    if (compared !== shown || dotsOf(now) === dotsOf(before)) return;
    staleness.replaceChildren(
      notice("warn", "This key has changed since you opened it.", button("Reload the key", load)),
    );
  });

  load();
  return { element: [staleness, body], onChange };
}

function dotsOf({ siblings }) {
  return siblings
    .map(({ dot }) => dot)
    .sort()
    .join();
}

function settled(params) {
  return notice("good", "This key has no unresolved siblings.", link("View the key", "keys", params));
}

function unresolved(target, found, onResolved) {
  const resolving = { ...target, context: found.context };
  const editor = valueEditor(target.bucket, found.values);
  const siblings = shownSiblings(target.bucket, found);
  const use = (sibling, index) =>
    !sibling.tombstone && button(`Start from ${letterOf(index)}`, () => editor.load(sibling.value));
  const put = form({
    fields: editor.fields,
    submit: `Replace ${plural(siblings.length, "sibling")}`,
    buttons: button("Delete the key", () => confirmDelete(resolving, onResolved), "quiet"),
    run: async () => onResolved(await call("Kv/Put", { ...resolving, ...editor.read() })),
  });
  return h(
    "div",
    { class: "stack" },
    notice("warn", "Not merged:", message(found.resolved.reason)),
    siblingsView(inResolverOrder(siblings), use),
    columns(card("Try a resolver", trial(target, editor)), card("Resolve by hand", put)),
  );
}

/**
 * A text field for the new value. A loaded value keeps its type, metadata and expiry, and its exact bytes until it is edited.
 * A value that is typed from scratch takes them from the `replaced` ones.
 */
function valueEditor(bucket, replaced) {
  const text = h("textarea", { rows: 6, spellcheck: "false", required: true, oninput: () => (isEdited = true) });
  let origin;
  let isEdited = true;
  return {
    fields: field("New value", text, "The siblings that it replaces are not kept."),
    load(value) {
      const content = textOf(value.value);
      [origin, isEdited] = [value, false];
      Object.assign(text, {
        value: content ?? "",
        required: false,
        placeholder: content === undefined ? "Binary: stored unchanged, unless you type here" : "",
      });
      text.focus();
    },
    read: () => ({
      value: isEdited ? base64OfText(text.value) : origin.value,
      ...keptAttributes(bucket, origin ? [origin] : replaced),
    }),
  };
}

function trial(target, editor) {
  const write = link("Write a script", "plugins", { bucket: target.bucket, key: textOfKey(target.key) });
  if (resolvers().length === 0)
    return hint("There is no resolver yet. ", write, " or ", link("upload a plugin", "plugins"), ".");
  const outcome = h("div", { role: "status" });
  async function run({ plugin, params }) {
    outcome.replaceChildren();
    const request = { ...target, resolver: { plugin, params: base64OfText(params) }, dry_run: true };
    const { value } = await call("Inbox/Resolve", request, { timeoutMs: PLUGIN_TIMEOUT_MS });
    const use = value && row(button("Start from this result", () => editor.load(value)));
    outcome.replaceChildren(
      h("div", { class: "stack" }, valueView(`Result of ${pluginName(plugin)}`, { value, tombstone: !value }), use),
    );
  }
  const fields = [pluginField(resolvers()), paramsField("A dry run stores nothing.")];
  return [form({ fields, submit: "Try resolver", kind: "", buttons: write, run }), outcome];
}

function confirmDelete(resolving, onResolved) {
  confirm({
    title: "Delete the key?",
    fields: hint("This deletes the siblings that were loaded from ", code(resolving.bucket), ". It cannot be undone."),
    submit: "Delete",
    kind: "danger",
    async run() {
      await onResolved(await call("Kv/Delete", resolving));
      return "The siblings are deleted.";
    },
  });
}
