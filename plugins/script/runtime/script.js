// A user's module, called with JSON text. Every method throws if the script, or what it is given or returns, is at fault.

import { native } from "./native.js";
import { exactNumber, nearestNumber, siblingNumbers } from "./numbers.js";
import { misfit } from "./shape.js";

/** @typedef {import("./shape.js").Shape} Shape */
/** @typedef {string | ArrayBuffer} Json */
/** @typedef {{ key: string, params: unknown }} Call */

/**
 * What the script takes.
 * @typedef {object} Domain
 * @property {Shape} values
 * @property {Shape} operations
 * @property {boolean} isDeclared Whether `values` is the export `shape`, and not inferred.
 * @property {string[]} inherited The names that objects still inherit. No value may hold one.
 */

/** A value that the script was not called with, or a result that was not used. */
export class UnfitValue extends Error {}

export class Script {
  /**
   * @param {string} file
   * @param {Record<string, any>} module
   * @param {Domain} domain
   */
  constructor(file, module, domain) {
    this.file = file;
    this.module = module;
    this.domain = domain;
  }

  /**
   * @param {Json[]} siblings
   * @param {Call} call
   * @returns {string}
   */
  merge(siblings, call) {
    const numbersOf = siblingNumbers();
    let merged = this.value(siblings[0] ?? "", "a sibling", numbersOf(0));
    let text = "";
    for (let index = 1; index < siblings.length; index++) {
      const result = this.module.merge(merged, this.value(siblings[index] ?? "", "a sibling", numbersOf(index)), call);
      text = written(result, "merge");
      // The next merge gets what another node would read. After the last one, reading it again serves only to report a misfit.
      if (index + 1 < siblings.length || misfit(result, this.domain.values)) merged = this.value(text, "the result of `merge`");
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
    const before = state === undefined ? undefined : this.value(state, "the state");
    const asked = this.read(operation, "the operation", this.domain.operations, "`operations`");
    const text = written(this.module.apply(before, asked, call), "apply");
    this.value(text, "the result of `apply`");
    return text;
  }

  /**
   * @param {Json} state
   * @param {Call} call
   * @returns {string}
   */
  view(state, call) {
    const value = this.value(state, "the state");
    return written(this.module.view ? this.module.view(value, call) : value, "view");
  }

  /**
   * @param {Json | undefined} next
   * @param {Call & { previous?: unknown, operation?: unknown, caller?: string, action?: string }} call
   */
  validate(next, call) {
    const { isDeclared, values } = this.domain;
    const shape = isDeclared && !this.module.apply ? values : { any: true };
    // Nothing is written back, so a rounded number changes nothing.
    const value = next === undefined ? undefined : this.read(next, "the value", shape, "`shape`", nearestNumber);
    const verdict = this.module.validate(value, call);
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
   * @param {Json} text
   * @param {string} what
   * @param {(text: string) => number | bigint} onNumber
   * @returns {unknown}
   */
  value(text, what, onNumber = exactNumber) {
    return this.read(text, what, this.domain.values, this.domain.isDeclared ? "`shape`" : "`examples`", onNumber);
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
    const canonical = this.domain.inherited.length ? native.write(value) : "";
    const clash = this.domain.inherited.find((name) => canonical.includes(`"${name}"`));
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
  const frames = error instanceof UnfitValue ? [] : String(stack).split(`${file}:`);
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
