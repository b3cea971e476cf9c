// The script editor of a bucket: pushes a script, shows its law report and what it makes of the bucket's data, and activates it.
//
// Invariant: polls and failures never touch the draft, and Activate is offered only while the draft is the script that was tried.

import { call, PLUGIN_TIMEOUT_MS, uploadScript } from "../data/api.js";
import { keyOfText } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { resolverTemplate, savedDraft, saveDraft, validatorTemplate } from "../data/script-draft.js";
import { activeScripts, scriptSource } from "../data/script-source.js";
import { sampleValues, tryResolver } from "../data/trial.js";
import { announce, confirm, form } from "../views/actions.js";
import { activate } from "../views/bindings.js";
import { h, patch } from "../views/dom.js";
import { uploadReport } from "../views/laws.js";
import { lineNumbers } from "../views/source.js";
import { mergesView, verdictsView } from "../views/trial.js";
import {
  address,
  bucketLink,
  button,
  card,
  field,
  heading,
  hint,
  live,
  missingPage,
  notice,
  pluginLink,
  pluginName,
  problemNotice,
  row,
} from "../views/widgets.js";

/** @typedef {import("../data/script-draft.js").Draft} Draft */
/** @typedef {{ digest: string, is_resolver: boolean, is_validator: boolean }} Plugin */
/** @typedef {{ label: string, digest?: string, load: () => Promise<Draft | undefined> }} Origin What a draft can start from. */

const ROWS_MIN = 12;

/**
 * @param {{ bucket: string, key?: string, edit?: string }} params The conflict of `key` is tried first. `edit` is the digest of
 * the active script to open.
 * @param {AbortSignal} signal
 */
export function scriptPage({ bucket, key, edit }, signal) {
  if (!cluster.bucket(bucket)) return missingPage("bucket", bucket);
  const firstKey = key && keyOfText(key);
  const editor = h("div", { class: "stack" }, hint("Loading…"));
  const activation = h("div", { class: "stack" });
  const report = h("div", { class: "stack" }, hint("Try the script to test it against the laws of merging."));
  const trials = h("div", { class: "stack" });
  const draftNotice = notice("info", "This is your earlier draft.", "It may differ from what the bucket runs.");
  let loads = 0;
  /** @type {Draft} */
  let draft;
  /** @type {Draft & { plugin: Plugin } | undefined} */
  let tried;

  function showActivation() {
    const isCurrent = tried?.name === draft?.name && tried?.source === draft?.source;
    // A draft that is kept after its activation would hide later versions.
    if (isCurrent && activeScripts(bucket).some(({ digest }) => digest === tried?.plugin.digest)) {
      saveDraft(bucket, null);
      draftNotice.remove();
    }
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

  /** @param {Draft} first */
  function showEditor(first) {
    draft = first;
    const fields = draftFields(first, (edited) => {
      draft = edited;
      saveDraft(bucket, edited);
      showActivation();
    });
    editor.replaceChildren(form({ fields, submit: "Try the script", busy: "Checking…", buttons: [], run }));
    showActivation();
  }

  /** @param {Origin[]} origins */
  async function open(origins) {
    const load = ++loads;
    const first = await firstDraft(origins);
    if (load !== loads || signal.aborted) return;
    saveDraft(bucket, null);
    showEditor(first);
  }

  /** @param {Origin[]} origins */
  function startFrom(origins) {
    if (!savedDraft(bucket)) return open(origins).catch((problem) => editor.replaceChildren(problemNotice(problem)));
    confirm({
      title: "Discard your draft?",
      fields: hint("The text in the editor is replaced."),
      submit: "Discard",
      kind: "danger",
      run: () => open(origins).then(() => "The draft is discarded."),
    });
  }

  function originButtons() {
    const origins = originsOf(bucket, firstKey, signal);
    return row(
      hint("Start from"),
      origins.map((origin) => button(origin.label, () => startFrom([origin]))),
    );
  }

  const saved = savedDraft(bucket);
  if (saved) {
    showEditor(saved);
    editor.prepend(draftNotice);
  } else {
    const origins = originsOf(bucket, firstKey, signal);
    // Someone who comes from a conflict wants a resolver, not the bucket's validator.
    const fitting = origins.filter(({ digest }) => !key || !digest || cluster.plugin(digest).plugin.is_resolver);
    startFrom([...origins.filter(({ digest }) => edit && digest === edit), ...fitting]);
  }
  cluster.subscribe(signal, showActivation);
  return {
    title: `Script for ${bucket}`,
    content: [
      heading("Write a script", ["Trying it changes nothing in the bucket ", bucketLink(bucket), "."]),
      h(
        "div",
        { class: "workbench" },
        card("Script", live(signal, originButtons), editor),
        card("Law report", report, activation),
      ),
      trials,
    ],
  };
}

/**
 * The bucket's active scripts, and then the templates.
 *
 * @param {string} bucket
 * @param {string | undefined} firstKey
 * @param {AbortSignal} signal
 * @returns {Origin[]}
 */
function originsOf(bucket, firstKey, signal) {
  const scripts = activeScripts(bucket).map(({ digest, name }) => ({
    label: pluginName(digest),
    digest,
    load: () => scriptSource(digest, [bucket]).then((source) => (source ? { name, source } : undefined)),
  }));
  const resolver = {
    label: "Merge template",
    // A user who cannot read the bucket can still write a script.
    load: async () => resolverTemplate(bucket, await sampleValues(bucket, firstKey, signal).catch(() => [])),
  };
  const validator = { label: "Validator template", load: async () => validatorTemplate(bucket) };
  return cluster.bucket(bucket)?.properties.type ? [...scripts, validator] : [...scripts, resolver, validator];
}

/**
 * Fails if a script cannot be downloaded, because a template in its place could be taken for the active rule.
 *
 * @param {Origin[]} origins
 */
async function firstDraft(origins) {
  for (const { load } of origins) {
    const draft = await load();
    if (draft) return draft;
  }
  throw new Error("this plugin is compiled, so it has no source to edit");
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
    numbers.textContent = lineNumbers(source.value);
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
