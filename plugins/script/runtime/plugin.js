// The plugin contract for one script. engine/contract.c calls these exports, and reads each answer as [case, text, text].
//
// Invariant: whatever a script throws keeps the siblings or refuses the write.

import { supply, undefinedParam, watchAbsent } from "./absent.js";
import { prepare } from "./environment.js";
import { fitSummary } from "./fit.js";
import { LOG_WARN, native } from "./native.js";
import { nearestNumber } from "./numbers.js";
import { paramWarnings } from "./params.js";
import { isMistake, Script, UnfitValue } from "./script.js";
import { VariantMerge } from "./variants.js";

/** @typedef {[number, string, string]} Answer */

/**
 * What the analysis has found out about a script.
 * @typedef {object} Plan
 * @property {import("./script.js").Domain} domain
 * @property {string[][]} samples Each is a key, followed by its siblings.
 * @property {string[]} operations
 * @property {[string, string][]} extras Of `describe`.
 * @property {import("./params.js").ParamTrials} [paramTrials] Only if the script mentions params.
 */

const OK = 0;
const REFUSED = 1;
const KEEP_SIBLINGS = 3;
/** With three bytes for each character, the samples and extras of a plan and its `script-fit` still fit into a description. */
const DESCRIBED_LENGTH_MAX = 64 * 1024;

/** @type {Script} */
let script;
/** @type {Plan} */
let plan;
/** @type {[string, string]} */
let identity;

/**
 * Runs the script's top level, before the snapshot.
 * @param {string} request
 * @returns {string}
 */
export function install(request) {
  const { name, version, file, source, plan: planText } = JSON.parse(request);
  plan = JSON.parse(planText);
  identity = [name, version];
  prepare(plan.domain.inherited);
  script = new Script(file, source, plan.domain);
  const summary = fitSummary(script);
  if (summary && planText.length + summary.length <= DESCRIBED_LENGTH_MAX) plan.extras.push(["script-fit", summary]);
  return "{}";
}

/** @returns {[string, string, string[][], string[][], boolean]} */
export function describe() {
  return [...identity, plan.samples, plan.extras, Boolean(script.module.merge)];
}

/** @returns {string[]} */
export function operations() {
  return plan.operations;
}

/** @type {(params: ArrayBuffer) => Answer} */
export function checkParams(params) {
  try {
    const given = call("", params).params;
    if (plan.paramTrials) for (const warning of paramWarnings(script, plan.paramTrials, given)) native.log(LOG_WARN, warning);
    return [OK, "", ""];
  } catch (error) {
    return [REFUSED, script.explain(error), ""];
  }
}

/** @type {(key: string, siblings: ArrayBuffer[], extras: Record<string, ArrayBuffer | undefined>, params: ArrayBuffer) => Answer} */
export function resolve(key, siblings, extras, params) {
  try {
    if (extras.upgrade && siblings.length === 1) return [OK, script.upgraded(siblings[0] ?? "", call(key, params)), ""];
    if (extras.finish) return [OK, withParams(key, params, (given) => script.finished(siblings, given)), ""];
    // A node passes a single sibling to learn whether it could be merged.
    if (siblings.length === 1) {
      script.fitting(siblings[0] ?? "", call(key, params));
      return [OK, "", ""];
    }
    const rule = extras.edits && script.rule;
    const merged = withParams(key, params, (given) => (rule ? new VariantMerge(script, given).run(rule, siblings) : script.merge(siblings, given, extras.ancestor)));
    return [OK, merged, ""];
  } catch (error) {
    if (extras.finish && isMistake(error)) return [KEEP_SIBLINGS, `fault: ${script.explain(error)}`, ""];
    // A misspelt name is no decision to keep the siblings, and the law check has to see it.
    if (error instanceof ReferenceError && !extras.upgrade) throw script.explain(error);
    return [KEEP_SIBLINGS, script.explain(error), ""];
  }
}

/**
 * @type {(key: string, value: ArrayBuffer, extras: Record<string, ArrayBuffer | undefined>, params: ArrayBuffer,
 *   keyBytes: ArrayBuffer) => Answer}
 */
export function validate(key, value, extras, params, keyBytes) {
  return refusing("", () => {
    if (plan.domain.sight.level === "stored") checkEncoding(keyBytes, extras.document ? undefined : value);
    withParams(key, params, (given) => validateWrite(given, value, extras));
    return "";
  });
}

/**
 * @type {(key: string, state: ArrayBuffer | undefined, operation: ArrayBuffer, actor: string, counter: number, now: number,
 *   params: ArrayBuffer) => Answer}
 */
export function apply(key, state, operation, actor, counter, now, params) {
  return refusing("", () => withParams(key, params, (given) => script.apply(state, operation, { ...given, actor, counter, now })));
}

/** @type {(key: string, state: ArrayBuffer, params: ArrayBuffer) => Answer} */
export function view(key, state, params) {
  return refusing("application/json", () => withParams(key, params, (given) => script.view(state, given)));
}

/**
 * Makes a call, and throws if it has compared or calculated with a param that the bucket lacks.
 * @template T
 * @param {string} key
 * @param {ArrayBuffer} params
 * @param {(given: import("./script.js").Call) => T} work
 * @returns {T}
 */
function withParams(key, params, work) {
  const operands = native.undefinedOperands();
  const result = work(call(key, params));
  if (!plan.paramTrials || native.undefinedOperands() === operands) return result;
  const name = undefinedParam((onRead) => {
    const watched = call(key, params);
    watchAbsent(watched.params, ["params"], onRead);
    for (const path of plan.paramTrials?.copied ?? []) supply(watched, path, onRead);
    work(watched);
  });
  if (!name) return result;
  const message = `${script.file} compares or calculates with \`${name}\`, which the params do not have; set it, or give it a default with \`??\``;
  throw { code: "missing-param", message };
}

/** @type {(given: import("./script.js").Call, value: ArrayBuffer, extras: Record<string, ArrayBuffer | undefined>) => void} */
function validateWrite(given, value, extras) {
  const action = extras.action && native.text(extras.action);
  const isStored = plan.domain.sight.level === "stored";
  const isDocument = isStored && extras.document !== undefined;
  const read = (/** @type {ArrayBuffer} */ bytes) => (isDocument ? new Uint8Array(bytes) : jsonOrText(bytes));
  const next = isDocument ? new Uint8Array(value) : value;
  const previous = extras.previous && read(extras.previous);
  const isText = typeof previous === "string" && extras.previous && previous === native.text(extras.previous);
  const write = {
    ...given,
    action,
    caller: extras.caller && native.text(extras.caller),
    previous,
    operation: extras.operation && read(extras.operation),
    ...(isStored && attributes(extras)),
  };
  script.validate(action === "delete" ? undefined : next, write, !isText, extras.doubtful);
}

/**
 * Refuses bytes that the script could not tell from other bytes.
 * @type {(key: ArrayBuffer, value: ArrayBuffer | undefined) => void}
 */
function checkEncoding(key, value) {
  if (!native.isUtf8(key)) throw new UnfitValue(`${script.file} cannot read the key: it is not UTF-8`);
  if (!value) return;
  if (!native.isUtf8(value)) throw new UnfitValue(`${script.file} cannot read the value: it is not UTF-8`);
}

/**
 * @param {string} key
 * @param {ArrayBuffer} params
 * @returns {import("./script.js").Call}
 */
function call(key, params) {
  return { key, params: params.byteLength ? script.read(params, "the params", { any: true }, "") : {} };
}

/**
 * @param {Record<string, ArrayBuffer | undefined>} extras
 * @returns {Record<string, unknown>}
 */
function attributes(extras) {
  const text = (/** @type {ArrayBuffer | undefined} */ bytes) => bytes && native.text(bytes);
  const time = (/** @type {ArrayBuffer | undefined} */ bytes) => bytes && Number(native.text(bytes));
  return {
    now: time(extras["now-ms"]) ?? 0,
    expiresAt: time(extras["expires-at-ms"]),
    contentType: text(extras["content-type"]),
    metadata: script.read(extras.metadata ?? "{}", "the metadata", { any: true }, ""),
    previousExpiresAt: time(extras["previous-expires-at-ms"]),
    previousContentType: text(extras["previous-content-type"]),
    previousMetadata: native.parse(extras["previous-metadata"] ?? "{}", nearestNumber),
  };
}

/**
 * A value from before the validator may be anything, and a write that replaces it must still be possible.
 * @param {ArrayBuffer} bytes
 * @returns {unknown}
 */
function jsonOrText(bytes) {
  try {
    return native.parse(bytes, nearestNumber);
  } catch {
    return native.text(bytes);
  }
}

/**
 * @param {string} contentType
 * @param {() => string} work
 * @returns {Answer}
 */
function refusing(contentType, work) {
  try {
    return [OK, work(), contentType];
  } catch (error) {
    const { code } = Object(error);
    const usual = error instanceof UnfitValue ? "unfit-value" : "rule";
    return [REFUSED, typeof code === "string" && /^[ -~]+$/.test(code) ? code : usual, script.explain(error)];
  }
}
