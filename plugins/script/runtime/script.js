// A user's module, called with JSON text. Every method throws if the script, or what it is given or returns, is at fault.

import "../rules/index.js";
import { definitions, isObject, Unmergeable, usage } from "../rules/rules.js";
import { quietly } from "./absent.js";
import { incomparable } from "./comparable.js";
import { clashOf } from "./environment.js";
import { LEFT_JOBS, native } from "./native.js";
import { exactNumber, nearestNumber, siblingNumbers } from "./numbers.js";
import { misfit } from "./shape.js";
import { changedArgument, textIfJson, withGuard } from "./write.js";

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
 * @property {string[]} examples In the current format, for a script that both merges by rules and validates what is stored.
 */

/** A value that the script was not called with, or a result that was not used. */
export class UnfitValue extends Error {}

/** A validator returns a value, or changes one, as if that were stored. */
export class LostValue extends UnfitValue {}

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
    native.finish();
    usage.isDataType = Boolean(this.module.apply);
    this.domain = domain;
    /** @type {string | undefined} The first export that has made a promise. */
    this.asynchronous = undefined;
    /** How `merge` is built, if it is a rule of the module "rejoin". */
    this.rule = definitions.get(this.module.merge);
  }

  /**
   * Calls an export. An error in an `async` helper counts as its own, and work that it leaves for later fails the call.
   * @param {string} name
   * @param {unknown[]} given
   * @returns {unknown}
   */
  invoke(name, ...given) {
    let result;
    try {
      result = this.module[name](...given);
    } catch (error) {
      quietly(native.finish);
      throw error;
    }
    const left = native.finish();
    if (left) this.asynchronous ??= name;
    if (left === LEFT_JOBS) {
      throw new UnfitValue(`\`${name}\` in ${this.file} returned before its asynchronous work was done; remove \`async\`, \`await\` and promises`);
    }
    if (left) throw new UnfitValue(`${asyncHelper(name)} (${this.file})`);
    return result;
  }

  /**
   * Reads a value, and throws unless it could be merged.
   * @param {Json} text
   * @param {Call} call
   * @returns {unknown}
   */
  fitting(text, call) {
    return this.normalized(this.value(text, "the value", call), "the value", call);
  }

  /**
   * @param {Json[]} siblings
   * @param {Call} call
   * @param {Json} [ancestor]
   * @returns {string}
   */
  merge(siblings, call, ancestor) {
    const numbersOf = siblingNumbers();
    let merged = this.value(siblings[0] ?? "", "a sibling", call, numbersOf(0));
    let text = "";
    for (let index = 1; index < siblings.length; index++) {
      const sibling = this.value(siblings[index] ?? "", "a sibling", call, numbersOf(index));
      // It is read for each call, because a script may change it.
      const given = ancestor === undefined ? call : { ...call, ancestor: this.value(ancestor, "the ancestor", call) };
      const result = this.invoke("merge", merged, sibling, given);
      if (result === null && merged !== null && sibling !== null) throw new Error(`\`merge\` in ${this.file} returned null, which would discard both values`);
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
    const text = written(this.invoke("apply", before, asked, call), "apply");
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
    return written(this.module.view ? this.invoke("view", value, call) : value, "view");
  }

  /**
   * @param {Json | Uint8Array | undefined} next A Uint8Array is a binary document.
   * @param {Call & { previous?: unknown, operation?: unknown, caller?: string, action?: string }} call
   * @param {boolean} isPreviousJson
   * @param {Json} [doubtful] From a node: those parts of the value, and of the previous one, that the rules may be unable to compare.
   * @returns {void}
   */
  validate(next, call, isPreviousJson = true, doubtful = undefined) {
    const { isDeclared, values, sight, upgrades } = this.domain;
    const shape = isDeclared && !this.module.apply ? values : { any: true };
    const isDocument = next instanceof Uint8Array;
    if (isDocument && !shape.any) throw new UnfitValue(`a binary document does not fit \`shape\` in ${this.file}`);
    if (isDocument || call.previous instanceof Uint8Array) return this.judge(next, call);
    const isStored = sight.level === "stored";
    let text = next;
    if (isStored && upgrades && !this.module.apply) {
      if (text !== undefined) text = this.upgraded(text, call);
      // A value that cannot be upgraded is shown as it is, so that it can be replaced.
      quietly(() => {
        if (call.previous !== undefined && isPreviousJson) call.previous = native.parse(this.upgraded(native.write(call.previous), call), nearestNumber);
      });
    }
    // A view is not stored, and a number in it from before the validator must not block the key's operations.
    const onNumber = isStored && call.action !== "apply" ? exactNumber : nearestNumber;
    const value = text === undefined ? text : this.read(text, "the value", shape, "`shape`", onNumber);
    if (isStored && text !== undefined) {
      const parts = doubtful ? /** @type {unknown[]} */ (native.parse(doubtful, nearestNumber)) : [value, call.previous];
      if (parts.length) this.checkComparable(parts[0], parts[1]);
    }
    this.judge(value, call);
  }

  /**
   * A value's text in the current format. Every merge upgrades it again, which must change nothing.
   * @param {Json} text
   * @param {Call} call
   * @returns {string}
   */
  upgraded(text, { key, params }) {
    const step = (/** @type {Json} */ given) => {
      const value = this.read(given, "the value", { any: true }, "");
      return written(this.domain.upgrades ? this.invoke("upgrade", value, { key, params }) : value, "upgrade");
    };
    const current = step(text);
    if (step(current) !== current) throw new UnfitValue(`\`upgrade\` in ${this.file} changes this value again after upgrading it`);
    return current;
  }

  /**
   * The node gives back the digits that a number loses here.
   * @param {Json[]} documents The merged one, the stored one, `from` and `to`.
   * @param {Call} call
   * @returns {string}
   */
  finished([merged = "{}", ...sides], call) {
    const given = { ...call };
    // Most scripts look at none of these.
    for (const [index, name] of ["stored", "from", "to"].entries()) {
      /** @type {unknown} */
      let side;
      Object.defineProperty(given, name, { enumerable: true, get: () => (side ??= native.parse(sides[index] ?? "{}", nearestNumber)) });
    }
    const result = this.invoke("finish", native.parse(merged, nearestNumber), given);
    if (!isObject(result)) throw new TypeError(`\`finish\` in ${this.file} must return the document to store`);
    return written(result, "finish");
  }

  /**
   * @param {unknown} value
   * @param {unknown} previous
   */
  checkComparable(value, previous) {
    if (!this.rule || this.module.apply) return;
    const examples = this.domain.examples.map((text) => native.parse(text, nearestNumber));
    const problem = incomparable(this.rule, value, examples, previous === undefined ? [] : [previous]);
    if (problem) throw new UnfitValue(`the rules in ${this.file} could not merge the value with others: ${problem}`);
  }

  /**
   * Calls `validate` with values that have been read already.
   * @param {unknown} value
   * @param {Call} call
   */
  judge(value, call) {
    const { previous, operation, metadata, previousMetadata } = Object(call);
    const watched = Object.entries({ next: value, previous, operation, metadata, previousMetadata }).filter(([, part]) => Object(part) === part);
    const before = watched.map(([, part]) => textIfJson(part));
    const verdict = withGuard(value, call, this.domain.sight, (write) => this.invoke("validate", value, write));
    const changed = watched.find(([, part], index) => textIfJson(part) !== before[index]);
    if (changed) throw new LostValue(`${changedArgument(changed[0])} (${this.file})`);
    if (typeof verdict === "object" && verdict !== null && !(verdict instanceof Error || verdict instanceof Promise)) {
      const kind = Array.isArray(verdict) ? "an array" : "an object";
      throw new LostValue(`\`validate\` in ${this.file} returned ${kind}, which is never stored; it accepts by returning nothing, and refuses by throwing`);
    }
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
   * A rule of the module checks a value while it merges, so it is given the value twice.
   * @param {unknown} value
   * @param {string} what
   * @param {Call} call
   * @returns {unknown}
   */
  normalized(value, what, { key, params }) {
    try {
      return this.rule ? this.invoke("merge", value, value, { key, params }) : value;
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
    const current = this.invoke("upgrade", this.read(text, what, { any: true }, ""), { key: call.key, params: call.params });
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
 * Whether the script has not thrown this on purpose.
 * @type {(error: unknown) => boolean}
 */
export function isMistake(error) {
  return error === null || error instanceof UnfitValue || (error instanceof Error && /^(Type|Reference|Range|Syntax|Internal)Error$/.test(error.name));
}

/** @type {(name: string) => string} */
export function asyncHelper(name) {
  return `\`${name}\` cannot wait for an \`async\` helper: its result always counts as true, and an \`await\` fails the call; remove \`async\``;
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
