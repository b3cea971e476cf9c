// The dialogs that change one key: put, edit, delete, and apply an operation.
//
// Invariant: no dialog makes a conflict, or replaces a value that its user has not seen, unless the user chooses that.

import { Problem, call } from "../data/api.js";
import { keptAttributes } from "../data/attributes.js";
import { base64OfText, keyOfText, textOf } from "../data/bytes.js";
import { confirm } from "./actions.js";
import { h } from "./dom.js";
import { plural } from "./format.js";
import { valueView } from "./siblings.js";
import { code, field, hint, select } from "./widgets.js";

/** @typedef {import("../data/key-pages.js").Value} Value */
/** @typedef {{ values: Value[], context: string }} Found */
/** @typedef {{ bucket: string, key: string }} Address The key is text, as in the address of a page. */

/** Operations of the shipped types. The first of each is offered as a start. */
export const OPERATIONS = new Map([
  ["counter", ['{"increment": 1}', '{"increment": -1}']],
  ["set", ['{"add": ["a"]}', '{"remove": ["a"]}']],
  ["map", ['{"set": {"name": "Ann"}}', '{"increment": {"visits": 1}}', '{"remove": ["name"]}']],
  ["lww-map", ['{"set": {"name": "Ann"}}', '{"increment": {"visits": 1}}', '{"remove": ["name"]}']],
  ["cart", ['{"add": {"milk": 1}}', '{"set": {"milk": 3}}', '{"remove": ["milk"]}']],
  ["max", ['{"offer": 10}']],
  ["min", ['{"offer": 10}']],
]);

/**
 * @param {string} bucket
 * @param {(key: string) => void} onDone
 */
export function putValue(bucket, onDone) {
  const modes = [
    ["refuse", "Leave it as it is"],
    ["replace", "Replace it"],
    ["sibling", "Keep both values, as a conflict"],
  ];
  confirm({
    title: `Put a value into ${bucket}`,
    fields: [
      keyField(""),
      field("Value", textArea("value", "")),
      field("If the key exists", select({ name: "mode" }, modes)),
    ],
    submit: "Put",
    /** @param {Record<string, string>} entered */
    async run({ key, value, mode }) {
      const target = targetOf({ bucket, key });
      const { context, values = [] } = mode === "replace" ? await call("Kv/Get", target) : {};
      const condition = { refuse: "CONDITION_IF_ABSENT", replace: "CONDITION_IF_CONTEXT" }[mode];
      const attributes = keptAttributes(bucket, values);
      const request = { ...target, ...attributes, context, condition, value: base64OfText(value) };
      if (!(await writeIfUnchanged("Kv/Put", request)))
        throw refusal("this key already has a value. Open it to edit it, or choose to replace it");
      onDone(key);
      return "The value is stored.";
    },
  });
}

/**
 * The text of a value, if a text field can hold it without changing any other byte than those that are edited.
 *
 * @param {Value} value
 */
export function editableText({ value }) {
  const text = textOf(value);
  if (text === undefined || text.includes("\0")) return undefined;
  const hasMixedLineEnds = text.includes("\r") && /\r(?!\n)|(?<!\r)\n/.test(text);
  return hasMixedLineEnds ? undefined : text;
}

/**
 * @param {Address} address
 * @param {Found} found A get that has one editable value.
 * @param {() => void} onDone
 */
export function editValue(address, found, onDone) {
  const target = targetOf(address);
  const text = editableText(found.values[0]) ?? "";
  const lineEnd = text.includes("\r\n") ? "\r\n" : "\n";
  const newer = h("div", { class: "stack" });
  let seen = found;
  confirm({
    title: "Edit the value",
    fields: [field("Value", textArea("value", text), "It keeps its content type, metadata and expiry."), newer],
    submit: "Save",
    /** @param {Record<string, string>} entered */
    async run(entered) {
      const value = base64OfText(entered.value.replace(/\r?\n/g, lineEnd));
      const attributes = keptAttributes(target.bucket, seen.values.length > 0 ? seen.values : found.values);
      const request = { ...target, ...attributes, value, context: seen.context, condition: "CONDITION_IF_CONTEXT" };
      if (!(await writeIfUnchanged("Kv/Put", request))) {
        seen = await call("Kv/Get", target);
        newer.replaceChildren(currentValueView(seen.values));
        throw refusal("the key has changed since you opened it. Save again to overwrite its current value");
      }
      onDone();
      return "The value is saved.";
    },
  });
}

/**
 * @param {Address} address
 * @param {Found} found
 * @param {() => void} onDone
 */
export function deleteKey(address, found, onDone) {
  confirm({
    title: "Delete the key?",
    fields: hint("This deletes ", code(address.key), " from ", code(address.bucket), ". It cannot be undone."),
    submit: "Delete",
    kind: "danger",
    async run() {
      const request = { ...targetOf(address), context: found.context, condition: "CONDITION_IF_CONTEXT" };
      const isDeleted = await writeIfUnchanged("Kv/Delete", request);
      onDone();
      if (!isDeleted) throw refusal("the key has changed since you opened it. Cancel to see its new value");
      return "The key is deleted.";
    },
  });
}

/**
 * @param {Address} address The key may be empty.
 * @param {string} type
 * @param {(key: string) => void} onDone
 */
export function applyOperation({ bucket, key }, type, onDone) {
  const examples = OPERATIONS.get(type) ?? [];
  const help = examples.length > 0 && ["For example ", examples.map((one, index) => [index > 0 && " or ", code(one)])];
  /** Sending the same operation again after a failure repeats its id, so that it does not count twice. */
  const ids = new Map();
  confirm({
    title: `Apply an operation in ${bucket}`,
    fields: [keyField(key), field("Operation", textArea("operation", examples[0] ?? ""), help)],
    submit: "Apply",
    /** @param {Record<string, string>} entered */
    async run(entered) {
      const attempt = JSON.stringify(entered);
      const is_repeat = ids.has(attempt);
      if (!is_repeat) ids.set(attempt, base64OfText(`auto:${Date.now()}:${crypto.getRandomValues(new Uint32Array(4)).join()}`));
      const request = { operation: base64OfText(entered.operation), request_id: ids.get(attempt), is_repeat };
      await call("Kv/Apply", { ...targetOf({ bucket, key: entered.key }), ...request });
      onDone(entered.key);
      return "The operation is applied.";
    },
  });
}

/**
 * False if the condition of the write does not hold.
 *
 * @param {string} method
 * @param {object} request
 */
function writeIfUnchanged(method, request) {
  return call(method, request).then(
    () => true,
    (problem) => {
      if (problem.reason !== "CONDITION_FAILED") throw problem;
      return false;
    },
  );
}

/** @param {Value[]} values */
function currentValueView(values) {
  if (values.length === 0) return hint("The key has no value now.");
  if (values.length > 1) return hint(`The key has ${plural(values.length, "conflicting value")} now.`);
  return valueView("Current value", { value: values[0] });
}

/** @param {string} why */
function refusal(why) {
  const detail = `${why}.`;
  return new Problem({
    detail,
    code: "FailedPrecondition",
    reason: "CONDITION_FAILED",
    outcome: "not-stored",
    metadata: {},
  });
}

/** @param {Address} address */
function targetOf({ bucket, key }) {
  return { bucket, key: keyOfText(key) };
}

/** @param {string} value */
function keyField(value) {
  return field("Key", h("input", { name: "key", required: true, value, autocomplete: "off", spellcheck: "false" }));
}

/**
 * @param {string} name
 * @param {string} text
 */
function textArea(name, text) {
  return h("textarea", { name, rows: name === "value" ? 8 : 3, spellcheck: "false" }, text);
}
