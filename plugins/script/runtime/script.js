// A user's module, called with JSON text. Every method throws if the script, or what it is given or returns, is at fault.

import "../rules/index.js";
import { definitions, Unmergeable } from "../rules/rules.js";
import { clashOf } from "./environment.js";
import { native } from "./native.js";
import { exactNumber, nearestNumber, siblingNumbers } from "./numbers.js";
import { misfit } from "./shape.js";
import { withGuard } from "./write.js";

/** @typedef {import("./shape.js").Shape} Shape */
/** @typedef {string | ArrayBuffer} Json */
/** @typedef {{ key: string, params: unknown }} Call */

/**
 * What the script takes.
 * @typedef {object} Domain
 * @property {Shape} values
 * @property {Shape} operations
 * @property {boolean} isDeclared Whether `values` is the export `shape`, and not inferred.
 * @property {boolean} upgrades Whether stored values pass through the export `upgrade`.
 * @property {import("./globals/inherited.js").Inherited} inherited
 * @property {import("./write.js").Sight} sight
 */

/** A value that the script was not called with, or a result that was not used. */
export class UnfitValue extends Error {}

export class Script {
  /**
   * Runs the script's top level.
   * @param {string} file
   * @param {string} source
   * @param {Domain} domain
   */
  constructor(file, source, domain) {
    native.evaluate("rejoin", 'export * from "rules/index.js";');
    this.file = file;
    this.module = native.evaluate(file, source);
    this.domain = domain;
    /** How `merge` is built, if it is a rule of the module "rejoin". */
    this.rule = definitions.get(this.module.merge);
  }

  /**
   * A node passes a single sibling to learn whether it could be merged.
   * @param {Json[]} siblings
   * @param {Call} call
   * @param {Json} [ancestor]
   * @returns {string}
   */
  merge(siblings, call, ancestor) {
    const numbersOf = siblingNumbers();
    let merged = this.value(siblings[0] ?? "", siblings.length > 1 ? "a sibling" : "the value", call, numbersOf(0));
    if (siblings.length === 1) this.normalized(merged, "the value", call);
    let text = "";
    for (let index = 1; index < siblings.length; index++) {
      const sibling = this.value(siblings[index] ?? "", "a sibling", call, numbersOf(index));
      // It is read for each call, because a script may change it.
      const given = ancestor === undefined ? call : { ...call, ancestor: this.ancestor(ancestor, call) };
      const result = this.module.merge(merged, sibling, given);
      text = written(result, "merge");
      // The next merge gets what another node would read. After the last one, reading it again serves only to report a misfit.
      if (index + 1 < siblings.length || misfit(result, this.domain.values)) merged = this.value(text, "the result of `merge`", call);
    }
    return text;
  }

  /**
   * @param {Json | undefined} state
   * @param {Json} operation
   * @param {Call & { actor: string, counter: number, now: number }} call
   * @returns {string}
   */
  apply(state, operation, call) {
    const before = state === undefined ? undefined : this.value(state, "the state", call);
    const asked = this.read(operation, "the operation", this.domain.operations, "`operations`");
    const text = written(this.module.apply(before, asked, call), "apply");
    this.normalized(this.value(text, "the result of `apply`", call), "the result of `apply`", call);
    return text;
  }

  /**
   * @param {Json} state
   * @param {Call} call
   * @returns {string}
   */
  view(state, call) {
    const value = this.normalized(this.value(state, "the state", call), "the state", call);
    return written(this.module.view ? this.module.view(value, call) : value, "view");
  }

  /**
   * @param {Json | Uint8Array | undefined} next A Uint8Array is a binary document.
   * @param {Call & { previous?: unknown, operation?: unknown, caller?: string, action?: string }} call
   */
  validate(next, call) {
    const { isDeclared, values, sight } = this.domain;
    const shape = isDeclared && !this.module.apply ? values : { any: true };
    const isDocument = next instanceof Uint8Array;
    if (isDocument && !shape.any) throw new UnfitValue(`a binary document does not fit \`shape\` in ${this.file}`);
    // Nothing is written back, so a rounded number changes nothing.
    const value = next === undefined || isDocument ? next : this.read(next, "the value", shape, "`shape`", nearestNumber);
    const verdict = withGuard(value, call, sight, (write) => this.module.validate(value, write));
    if (verdict !== undefined && verdict !== true) {
      throw new UnfitValue(`\`validate\` in ${this.file} returned ${String(verdict)}; it accepts by returning nothing`);
    }
  }

  /**
   * An error in one line, with the place in the script.
   * @param {unknown} error
   * @returns {string}
   */
  explain(error) {
    return explain(error, this.file);
  }

  /**
   * Without the ancestor, the module's rules keep the siblings where they needed it. A user's function might revert an edit.
   * @param {Json} text
   * @param {Call} call
   * @returns {unknown}
   */
  ancestor(text, call) {
    try {
      return this.value(text, "the ancestor", call);
    } catch (error) {
      if (this.rule && this.domain.values.any) return undefined;
      throw error;
    }
  }

  /**
   * A rule of the module checks a value while it merges, so it is given the value twice.
   * @param {unknown} value
   * @param {string} what
   * @param {Call} call
   * @returns {unknown}
   */
  normalized(value, what, { key, params }) {
    try {
      return this.rule ? this.module.merge(value, value, { key, params }) : value;
    } catch (error) {
      if (!(error instanceof Unmergeable)) throw error;
      throw new UnfitValue(`${what} does not fit the rules in ${this.file}: ${error.path || "it"} ${error.problem}`);
    }
  }

  /**
   * A stored value, in the current format.
   * @param {Json} text
   * @param {string} what
   * @param {Call} call
   * @param {(text: string) => number | bigint} onNumber
   * @returns {unknown}
   */
  value(text, what, call, onNumber = exactNumber) {
    const { values, isDeclared, upgrades } = this.domain;
    const origin = isDeclared ? "`shape`" : "`examples`";
    if (!upgrades) return this.read(text, what, values, origin, onNumber);
    const current = this.module.upgrade(this.read(text, what, { any: true }, ""), { key: call.key, params: call.params });
    return this.read(written(current, "upgrade"), `${what}, after \`upgrade\`,`, values, origin, onNumber);
  }

  /**
   * @param {Json} text
   * @param {string} what
   * @param {Shape} shape
   * @param {string} origin The export that the shape comes from.
   * @param {(text: string) => number | bigint} onNumber
   * @returns {unknown}
   */
  read(text, what, shape, origin, onNumber = exactNumber) {
    let value;
    try {
      value = native.parse(text, onNumber);
    } catch (error) {
      throw new UnfitValue(`${this.file} cannot read ${what}: ${/** @type {Error} */ (error).message}`);
    }
    const found = misfit(value, shape);
    if (found) {
      throw new UnfitValue(`${what} does not fit ${origin} in ${this.file}: ${found.path || "it"} ${found.problem}`);
    }
    const clash = clashOf(value, this.domain.inherited);
    if (clash) throw new UnfitValue(`${what} holds "${clash}", which ${this.file} uses as a method of all objects`);
    return value;
  }
}

/**
 * @param {unknown} error
 * @param {string} file
 * @returns {string}
 */
export function explain(error, file) {
  const { name, message, stack } = Object(error);
  const words = name && name !== "Error" ? `${name}: ${message}` : String(message ?? shownThrow(error));
  const frames = error instanceof UnfitValue ? [] : String(stack).replaceAll("(", " ").split(` ${file}:`);
  const line = Number.parseInt(frames[1] ?? "", 10);
  const text = line ? `${words} (${file}:${line})` : words;
  return /** @type {any} */ (text).toWellFormed();
}

/**
 * @param {unknown} thrown
 * @returns {string}
 */
function shownThrow(thrown) {
  return typeof thrown === "string" ? thrown : String(JSON.stringify(thrown));
}

/**
 * @param {unknown} result
 * @param {string} name
 * @returns {string}
 */
function written(result, name) {
  try {
    return native.write(result);
  } catch (error) {
    throw new TypeError(`in the result of \`${name}\`: ${/** @type {Error} */ (error).message}`);
  }
}
