// Repeats the writes of an exploration with one part replaced, to find checks that can never refuse anything.
//
// Invariant: a finding about params is a lead that a binding or a real write has to confirm. The others refuse the script.

import { quietly, supply, undefinedParam } from "../runtime/absent.js";
import { native } from "../runtime/native.js";
import { PROBED, trialCall } from "../runtime/write.js";
import { parse, withField } from "./exploration.js";
import { Parameters } from "./parameters.js";
import { reads, tokenize } from "./tokens.js";

/** @typedef {import("./exploration.js").Write} Write */

/** For each of the three probes. Together they take less than a third of what the exploration may. */
const POLLS_MAX = 20;
const GENERATOR = Object.getPrototypeOf(function* () {}).prototype;
/** Both leave the number in a string as it is, but as text, one sorts first and the other last. */
const SPACES = ["\t", "\ufeff"];

export class Probes {
  /**
   * @param {import("./exploration.js").Exploration} exploration
   * @param {import("./tokens.js").Token[]} tokens
   */
  constructor(exploration, tokens) {
    this.exploration = exploration;
    this.tokens = tokens;
    /** @type {Map<string, string[]>} Params that are read from a copy, without a default. */
    this.copied = new Map();
    /** @type {Map<string, import("../runtime/params.js").Operand>} */
    this.operands = new Map();
  }

  /**
   * Runs the exploration too, and adds to its findings and params.
   * @param {string[]} writes The author's own.
   */
  run(writes) {
    const { exploration } = this;
    if (!resumesGenerator(() => exploration.run(writes))) this.findIdleGenerator();
    if (new Parameters(exploration.script.module.validate).isReplacedInVain(0)) {
      exploration.problem ??= "`validate` gives `next` a new value, which is never stored; throw to refuse the write";
    }
    const own = [...writes, '{"next":{}}'];
    const probe = (/** @type {(text: string) => void} */ check) => {
      quietly(() => native.bounded(() => [...own, ...exploration.distinct].forEach(check), POLLS_MAX));
    };
    const paths = [...exploration.params.values()];
    probe((text) => {
      // Any param may be an object that gets copied.
      const nested = paths.map((path) => native.write(withField(parse(text), ["params", ...path], {})));
      for (const write of [text, ...nested]) this.checkCopies(write);
    });
    probe((text) => this.findOperands(text, own.includes(text)));
    if (this.mentions("null")) probe((text) => this.checkNull(text));
  }

  /** The engine shows when a generator runs, but not when one is made. */
  findIdleGenerator() {
    const { tokens, exploration } = this;
    const { script } = exploration;
    for (const [index, { line }] of tokens.entries()) {
      if (!reads(tokens, index, "function", "*")) continue;
      const name = tokens[reads(tokens, index - 1, "=") ? index - 2 : index + 2];
      if (name?.kind !== "name" || !tokenize(String(script.module.validate)).some(({ text }) => text === name.text)) continue;
      const remedy = "calling a generator does not run it, so iterate over its result or remove the `*`; if it is iterated, add a case that reaches it";
      exploration.problem ??= `no trial of \`validate\` ran the generator \`${name.text}\`: ${remedy} (${script.file}:${line})`;
      return;
    }
  }

  /**
   * A copy does not report what is read from it, so each name in the script is tried as a param.
   * @param {string} text
   */
  checkCopies(text) {
    const { fields, params, hasRefused } = this.exploration;
    /** @type {Map<string, string[]>} */
    const copies = new Map();
    const before = native.undefinedOperands();
    this.accepts(text, (write) => {
      for (const part of ["next", "params"]) watchCopies(write[part], [part], (path) => copies.set(path.join("."), path));
    });
    if (copies.has("next") && !hasRefused && !this.mentions("throw")) {
      this.exploration.problem ??= "`validate` copies `next` and refuses nothing, but a changed copy is never stored; throw to refuse the write, or add a case that is refused";
    }
    if (native.undefinedOperands() === before) return;
    for (const parent of copies.values()) {
      if (parent[0] !== "params") continue;
      for (const field of fields) {
        const path = [...parent, field];
        const name = path.join(".");
        if (this.copied.has(name) || PROBED.includes(field)) continue;
        if (!undefinedParam((onRead) => this.accepts(text, (write) => supply(write, path, onRead)))) continue;
        this.copied.set(name, path);
        params.set(name, path.slice(1));
      }
    }
  }

  /**
   * Finds the params that reach arithmetic, or `<` and its like.
   * @param {string} text
   * @param {boolean} isOwn Only the author's writes show whether the other operand is a number.
   */
  findOperands(text, isOwn) {
    for (const [name, path] of this.exploration.params) {
      if (this.operands.get(name)?.needsNumber || (this.operands.has(name) && !isOwn)) continue;
      const acceptsWith = (/** @type {unknown} */ value) => this.accepts(text, (write) => withField(write.params, path, value));
      let isOperand = false;
      const convert = (/** @type {string} */ hint) => {
        isOperand ||= hint === "number";
        return Number.NaN;
      };
      acceptsWith({ [Symbol.toPrimitive]: convert });
      if (!isOperand) continue;
      const needsNumber = isOwn && SPACES.every((space) => acceptsWith(`${space}Infinity`) !== acceptsWith(`${space}-Infinity`));
      this.operands.set(name, { path, needsNumber });
    }
  }

  /**
   * Finds a check that refuses a write if `previous` is null, but neither for a new key nor after other odd values.
   * @param {string} text
   */
  checkNull(text) {
    const { exploration } = this;
    const { script, constants } = exploration;
    const first = parse(text);
    if (exploration.problem || first.previous !== undefined) return;
    /** @type {(write: Write, previous: unknown) => unknown} */
    const errorWith = (write, previous) => exploration.call({ ...write, previous }).refusal?.error;
    const place = (/** @type {unknown} */ error) => Object(error).stack?.split("\n", 1)[0] ?? String(error);
    const known = exploration.call(first).absent.map(String);
    const hidden = exploration.call({ ...first, previous: null }).absent.filter((path) => !known.includes(String(path)));
    for (const write of [first, ...hidden.flatMap((path) => constants.map((constant) => withField(parse(text), path, constant)))]) {
      const error = errorWith(write, null);
      if (error === undefined || error instanceof TypeError || errorWith(write, undefined) !== undefined) continue;
      if ([false, {}].some((other) => place(errorWith(write, other)) === place(error))) continue;
      exploration.problem ??= `\`previous\` is undefined for a new key, not null, so new keys skip this refusal: ${script.explain(error)}`;
      return;
    }
  }

  /**
   * @param {string} text
   * @param {(write: Write) => unknown} change
   * @returns {boolean}
   */
  accepts(text, change) {
    const { script } = this.exploration;
    /** @type {Write} */
    const write = { params: {}, ...parse(text) };
    change(write);
    try {
      script.judge(write.next, trialCall(write));
      return true;
    } catch {
      return false;
    }
  }

  /** @type {(word: string) => boolean} */
  mentions(word) {
    return this.tokens.some(({ kind, text }) => kind === "name" && text === word);
  }
}

/** @type {(work: () => void) => boolean} */
function resumesGenerator(work) {
  const { next } = GENERATOR;
  let isResumed = false;
  GENERATOR.next = function (/** @type {unknown} */ value) {
    isResumed = true;
    return next.call(this, value);
  };
  work();
  GENERATOR.next = next;
  return isResumed;
}

/**
 * `...` and `Object.assign` also read the fields that are named by symbols, which other code passes over.
 * @type {(value: unknown, path: string[], onCopy: (path: string[]) => unknown) => void}
 */
function watchCopies(value, path, onCopy) {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return;
  for (const [name, field] of Object.entries(value)) watchCopies(field, [...path, name], onCopy);
  Object.defineProperty(value, Symbol(), { enumerable: true, get: () => void onCopy(path) });
}
