// The script editor of a bucket: pushes a script, shows its law report and what it makes of the bucket's data, and activates it.
//
// Invariant: polls and failures never touch the draft, and Activate is offered only while the draft is the script that was tried.

import { call, PLUGIN_TIMEOUT_MS, uploadScript } from "../data/api.js";
import { keyOfText } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { resolverTemplate, savedDraft, saveDraft, validatorTemplate } from "../data/script-draft.js";
import { sampleValues, tryResolver } from "../data/trial.js";
import { announce, form } from "../views/actions.js";
import { activate } from "../views/bindings.js";
import { h, patch } from "../views/dom.js";
import { uploadReport } from "../views/laws.js";
import { mergesView, verdictsView } from "../views/trial.js";
import {
  address,
  bucketLink,
  button,
  card,
  field,
  heading,
  hint,
  missingPage,
  notice,
  pluginLink,
  pluginName,
  problemNotice,
  row,
} from "../views/widgets.js";

/** @typedef {import("../data/script-draft.js").Draft} Draft */
/** @typedef {{ digest: string, is_resolver: boolean, is_validator: boolean }} Plugin */

const ROWS_MIN = 12;

/**
 * @param {{ bucket: string, key?: string }} params The conflict of `key` is tried first.
 * @param {AbortSignal} signal
 */
export function scriptPage({ bucket, key }, signal) {
  if (!cluster.bucket(bucket)) return missingPage("bucket", bucket);
  const firstKey = key && keyOfText(key);
  const editor = h("div", { class: "stack" }, hint("Loading…"));
  const activation = h("div", { class: "stack" });
  const report = h("div", { class: "stack" }, hint("Try the script to test it against the laws of merging."));
  const trials = h("div", { class: "stack" });
  /** @type {Draft} */
  let draft;
  /** @type {Draft & { plugin: Plugin } | undefined} */
  let tried;

  function showActivation() {
    const isCurrent = tried?.name === draft?.name && tried?.source === draft?.source;
    patch(activation, tried && (isCurrent ? activationView(bucket, tried.plugin) : editedNotice()));
  }

  async function run() {
    const sent = draft;
    tried = undefined;
    showActivation();
    report.replaceChildren(hint("The node is compiling and checking the script. This can take half a minute."));
    trials.replaceChildren();
    const pushed = await uploadScript(`${sent.name}.js`, sent.source).catch((problem) => {
      report.replaceChildren(hint("The script was not checked."));
      throw problem;
    });
    await cluster.refresh();
    if (signal.aborted) return;
    patch(report, uploadReport(pushed));
    patch(trials, await trialCards(bucket, firstKey, pushed.plugin, signal));
    tried = { ...sent, plugin: pushed.plugin };
    showActivation();
    announce(`The results of ${pluginName(pushed.plugin.digest)} are ready.`);
  }

  firstDraft(bucket, firstKey, signal).then((first) => {
    draft = first;
    const fields = draftFields(first, (edited) => {
      draft = edited;
      showActivation();
      saveDraft(bucket, edited);
    });
    editor.replaceChildren(form({ fields, submit: "Try the script", busy: "Checking…", buttons: [], run }));
  });
  cluster.subscribe(signal, showActivation);
  return {
    title: `Script for ${bucket}`,
    content: [
      heading("Write a script", ["Trying it changes nothing in the bucket ", bucketLink(bucket), "."]),
      h("div", { class: "workbench" }, card("Script", editor), card("Law report", report, activation)),
      trials,
    ],
  };
}

/**
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {AbortSignal} signal
 * @returns {Promise<Draft>}
 */
async function firstDraft(bucket, firstKey, signal) {
  const saved = savedDraft(bucket);
  if (saved) return saved;
  if (cluster.bucket(bucket).properties.type) return validatorTemplate(bucket);
  // A user who cannot read the bucket can still write a script.
  return resolverTemplate(bucket, await sampleValues(bucket, firstKey, signal).catch(() => []));
}

/**
 * The source has line numbers, because errors name lines. It grows with its text, so the numbers need not scroll.
 *
 * @param {Draft} first
 * @param {(draft: Draft) => void} onEdit
 */
function draftFields(first, onEdit) {
  const oninput = () => {
    numberLines();
    onEdit({ name: name.value, source: source.value });
  };
  const plain = { required: true, spellcheck: "false", autocapitalize: "off", autocomplete: "off", oninput };
  const name = h("input", { ...plain, value: first.name, pattern: "[a-z][a-z0-9\\-]*" });
  const source = h("textarea", { ...plain, wrap: "off", "aria-label": "Source" }, first.source);
  const numbers = h("pre", { "aria-hidden": "true" });
  function numberLines() {
    const length = source.value.split("\n").length;
    // One more row leaves room for a horizontal scroll bar.
    source.rows = Math.max(ROWS_MIN, length + 1);
    numbers.textContent = Array.from({ length }, (_, index) => index + 1).join("\n");
  }
  numberLines();
  return [
    field(
      "Plugin name",
      name,
      "Lower-case letters, digits and hyphens. Trying an edited script makes its next version.",
    ),
    h("div", { class: "source" }, numbers, source),
  ];
}

/**
 * Uses the params of the bucket's present plugins, because an activation keeps them.
 *
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {Plugin} plugin
 * @param {AbortSignal} signal
 */
async function trialCards(bucket, firstKey, { digest, is_resolver, is_validator }, signal) {
  const { resolver, validator } = cluster.bucket(bucket)?.properties ?? {};
  const merges = async () =>
    mergesView(digest, await tryResolver(bucket, firstKey, { plugin: digest, params: resolver?.params }, signal));
  const verdicts = async () => {
    const request = { bucket, validator: { plugin: digest, params: validator?.params } };
    return verdictsView(bucket, await call("Buckets/DryRun", request, { signal, timeoutMs: PLUGIN_TIMEOUT_MS }));
  };
  return [
    is_resolver && card("Conflicts", await merges().catch(problemNotice)),
    is_validator && card("Stored values", await verdicts().catch(problemNotice)),
  ];
}

/**
 * @param {string} bucket
 * @param {Plugin} plugin
 */
function activationView(bucket, { digest, is_resolver, is_validator }) {
  const { resolver, validator } = cluster.bucket(bucket)?.properties ?? {};
  const bindings = [...(is_resolver ? [resolver] : []), ...(is_validator ? [validator] : [])];
  if (bindings.every((binding) => binding?.plugin === digest)) {
    // Takes the place of Activate as a button, and so keeps the focus.
    const leave = button("Open the bucket", () => location.assign(address("buckets", { bucket })));
    return [row(leave), notice("good", "Active.", `${bucket} uses `, pluginLink(digest), ".")];
  }
  const replaced = new Set(bindings.flatMap((binding) => (binding && binding.plugin !== digest ? binding.plugin : [])));
  // Without a role, a node would bind only the resolver of a script that also validates.
  const role = is_resolver && is_validator ? "PLUGIN_ROLE_BOTH" : undefined;
  return row(
    button(`Activate ${pluginName(digest)}`, () => activate({ bucket, plugin: digest, role })),
    [...replaced].map((other) => hint("It replaces ", pluginLink(other), ".")),
  );
}

function editedNotice() {
  return notice("info", "The script has changed.", "Try it again before you activate it.");
}
