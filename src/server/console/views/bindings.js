// The dialogs that change which plugins a bucket runs: activate, upgrade, shadow, roll back and pause.
//
// Invariant: a plugin is named by its digest and a rollback by its epoch, so the request does what the dialog showed.

import { PLUGIN_TIMEOUT_MS, call } from "../data/api.js";
import { base64OfText } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { confirm } from "./actions.js";
import { h } from "./dom.js";
import { badge, code, field, hint, pluginLink, pluginName, select } from "./widgets.js";

const GRADES = [
  { tone: "warn", name: "deterministic" },
  { tone: "warn", name: "order-independent" },
  { tone: "good", name: "lawful" },
];

export function resolvers() {
  return cluster.plugins.filter(({ plugin }) => plugin.is_resolver);
}

export function gradeBadge({ law_check }) {
  const grade = GRADES[law_check?.grade];
  return grade ? badge(grade.tone, `grade ${law_check.grade}: ${grade.name}`) : badge("plain", "not graded");
}

/** What merges the siblings under `Properties` or a `PastBinding`. */
export function policyText({ policy, resolver }) {
  if (resolver) return pluginLink(resolver.plugin);
  return policy === "POLICY_LAST_WRITE_WINS" ? "last write wins" : "none: siblings are kept";
}

export function pluginField(plugins) {
  return field(
    "Plugin",
    select(
      { name: "plugin", required: true },
      plugins.map(({ plugin }) => [plugin.digest, pluginName(plugin.digest)]),
    ),
  );
}

export function paramsField(help) {
  return field("Params (optional)", h("input", { name: "params", autocomplete: "off", spellcheck: "false" }), help);
}

export function overrideField() {
  return field(
    "If it breaks a law",
    select({ name: "override" }, [
      ["", "Refuse it"],
      ["true", "Bind it, although gets may show wrong merges"],
    ]),
  );
}

export function acceptField() {
  return field(
    "If stored documents would change",
    select({ name: "accept" }, [
      ["", "Stop, and show which"],
      ["true", "Go on"],
    ]),
  );
}

/** `given` has the `bucket`, the `plugin` or both, and perhaps a `role`. The dialog asks for the one that is missing. */
export function activate(given) {
  const name = given.plugin ? pluginName(given.plugin) : "a plugin";
  confirm({
    title: given.bucket ? `Activate ${name} in ${given.bucket}?` : `Activate ${name}?`,
    fields: [
      hint(
        "Every member first runs the plugin's samples, and all must get the same results. The plugin is then tried on stored keys. You can roll back afterwards.",
      ),
      choice(given, cluster.plugins),
      paramsField("Leave empty to keep the current params."),
      field(
        "Merge on put",
        select({ name: "merge_on_put" }, [
          ["", "Unchanged"],
          ["true", "On"],
          ["false", "Off"],
        ]),
        "Requires a grade 2 resolver.",
      ),
      field(
        "Removals",
        select({ name: "edits" }, [
          ["", "Refuse a first rule that can undo them"],
          ["false", "Accept that they can be undone"],
        ]),
        "For a bucket that does not merge edits.",
      ),
      overrideField(),
      acceptField(),
    ],
    submit: "Activate",
    busy: "Comparing results…",
    async run({ merge_on_put, edits, override, accept, ...values }) {
      const request = {
        ...requestOf(given, values),
        merge_on_put: merge_on_put ? merge_on_put === "true" : undefined,
        edits: edits ? false : undefined,
        allow_unlawful: Boolean(override),
        accept: Boolean(accept),
      };
      const reply = await call("Plugins/Activate", request, { timeoutMs: PLUGIN_TIMEOUT_MS });
      return `${pluginName(reply.digest)} is active in ${request.bucket}, ${reach(reply)}.`;
    },
  });
}

/** Activates one of the `upgrades` of a described bucket. */
export function upgrade({ bucket, activation }, { name, shipped_version, digest, is_validator }) {
  confirm({
    title: `Upgrade ${name} to ${shipped_version} in ${bucket}?`,
    fields: [
      hint("Params and limits stay as they are.", activation?.is_paused && " This resumes the paused resolver."),
      acceptField(),
    ],
    submit: "Upgrade",
    busy: "Comparing results…",
    async run({ accept }) {
      const role = is_validator ? "PLUGIN_ROLE_VALIDATOR" : "PLUGIN_ROLE_RESOLVER";
      const request = { bucket, plugin: digest, role, accept: Boolean(accept) };
      const reply = await call("Plugins/Activate", request, { timeoutMs: PLUGIN_TIMEOUT_MS });
      return `${name} ${shipped_version} is active in ${bucket}, ${reach(reply)}.`;
    },
  });
}

export function shadow(given) {
  confirm({
    title: "Run a shadow resolver?",
    fields: [
      hint("A shadow runs beside the bucket's resolver. Its results are compared, but never stored or returned."),
      choice(given, resolvers()),
      paramsField("Leave empty to use the current resolver's params."),
    ],
    submit: "Start the shadow",
    async run(values) {
      const request = requestOf(given, values);
      const reply = await call("Plugins/Shadow", request, { timeoutMs: PLUGIN_TIMEOUT_MS });
      return `The shadow is running in ${request.bucket}, ${reach(reply)}.`;
    },
  });
}

export function stopShadow(bucket) {
  confirm({
    title: "Stop the shadow?",
    fields: hint("Its report will no longer be shown."),
    submit: "Stop the shadow",
    run: async () => `The shadow is stopped, ${reach(await call("Plugins/Shadow", { bucket }))}.`,
  });
}

export function rollBack(bucket, past) {
  confirm({
    title: `Roll ${bucket} back to epoch ${past.epoch}?`,
    fields: [
      h(
        "p",
        {},
        "Resolver: ",
        policyText(past),
        ". Validator: ",
        past.validator ? pluginLink(past.validator.plugin) : "none",
        ".",
      ),
      hint(
        "Values merged on put since then are not changed. ",
        code(`rejoin plugin unmerge ${bucket}`),
        " merges them again.",
      ),
    ],
    submit: "Roll back",
    kind: "danger",
    async run() {
      const reply = await call("Plugins/Rollback", { bucket, to_epoch: past.epoch }, { timeoutMs: PLUGIN_TIMEOUT_MS });
      return `${bucket} is rolled back, ${reach(reply)}.`;
    },
  });
}

export function togglePause({ bucket, activation }) {
  const is_paused = !activation.is_paused;
  const verb = is_paused ? "Pause" : "Resume";
  confirm({
    title: `${verb} the resolver of ${bucket}?`,
    fields: hint("While it is paused, gets return siblings and puts add siblings. The validator still runs."),
    submit: verb,
    run: async () =>
      `The resolver is ${verb.toLowerCase()}d, ${reach(await call("Plugins/Pause", { bucket, is_paused }))}.`,
  });
}

function choice(given, plugins) {
  if (given.bucket) return !given.plugin && pluginField(plugins);
  return field(
    "Bucket",
    select(
      { name: "bucket", required: true },
      cluster.buckets.map(({ bucket }) => [bucket, bucket]),
    ),
  );
}

function requestOf(given, { params, ...chosen }) {
  return { ...given, ...chosen, params: params ? base64OfText(params) : undefined };
}

function reach({ nodes_reached, nodes_total }) {
  return `on ${nodes_reached} of ${nodes_total} nodes`;
}
