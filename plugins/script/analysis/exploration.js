// Runs a validator on generated writes, to find what it does wrong without an error.
//
// It starts from the author's values and from `{}`, and fills in the fields that the validator reads and does not find. A write that
// gets somewhere new is varied further.
//
// Invariant: a generated write may be one that no client sends, so no verdict on it refuses a script. Only code that cannot work does.

import { quietly, watchAbsent } from "../runtime/absent.js";
import { native } from "../runtime/native.js";
import { nearestNumber } from "../runtime/numbers.js";
import { LostValue } from "../runtime/script.js";
import { Slip, trialCall } from "../runtime/write.js";
import { isObject } from "./inference.js";

/** @typedef {Record<string, any>} Write In the form of a case. */

/** Four times what one trial of an example may take. */
const POLLS_MAX = 200;
/** So many writes in a row without anything new end the exploration. */
const IDLE_RUNS_MAX = 250;
/** A validator that walks a tree reads ever deeper fields. */
const DEPTH_MAX = 7;
const PARAMS_MAX = 64;
const CONSTANTS_MAX = 24;
const SHOWN_MAX = 100;
const CALLER = "ann";
const WATCHED = ["next", "previous", "operation", "params", "metadata"];
const TEXTS = [CALLER, "key", "ann@example.com", "2026-01-15T10:00:00Z"];

export class Exploration {
  /**
   * @param {import("../runtime/script.js").Script} script
   * @param {import("./source.js").Vocabulary} vocabulary
   */
  constructor(script, vocabulary) {
    this.script = script;
    this.fields = vocabulary.fields;
    this.words = [CALLER, ...vocabulary.words.filter((word) => word.split(" ").length < 3)];
    this.numbers = [0, 2, 1e9, ...vocabulary.numbers];
    /** @type {Map<string, string>} One of each kind. */
    this.warnings = new Map();
    /** @type {string | undefined} The first reason why the validator does not do what it says. */
    this.problem = undefined;
    /** @type {Map<string, string[]>} */
    this.params = new Map();
    /** @type {Set<string>} */
    this.reached = new Set();
    /** @type {{ text: string, absent: string[][] }[]} */
    this.leads = [];
    /** @type {(() => Write)[]} Each newly found field is tried with each of the script's constants, before chance takes over. */
    this.planned = [];
    this.constants = [1, true, {}, [CALLER], [{}], ...new Set([...this.words.slice(0, CONSTANTS_MAX), ...this.numbers.slice(0, CONSTANTS_MAX)])];
    this.acceptsAnyCaller = false;
    /** Whether the validator has refused a write, other than by failing on it. */
    this.hasRefused = false;
    /** @type {string[]} The writes that got somewhere new. */
    this.distinct = [];
    this.seed = 1;
  }

  /** @param {string[]} writes The author's own. */
  run(writes) {
    const explore = () => {
      for (const text of writes) this.call({ ...parse(text), params: {} });
      for (const text of [...writes, '{"next":{}}']) this.tryActions({ caller: CALLER, params: {}, metadata: {}, ...parse(text) });
      for (const next of [[{}], 1, CALLER]) if (!writes.length && !this.acceptsAnyCaller) this.tryActions({ next, caller: CALLER, params: {} });
      for (let idle = 0; idle < IDLE_RUNS_MAX && this.leads.length + this.planned.length > 0; idle++) {
        const planned = this.planned.shift();
        if (planned) idle = 0;
        const write = planned ? planned() : this.varied();
        if (!this.visit(write)) continue;
        idle = 0;
        this.tryActions(write);
      }
    };
    quietly(() => native.bounded(explore, POLLS_MAX));
  }

  /** @param {Write} write */
  tryActions(write) {
    this.visit(write);
    if (this.script.domain.sight.level === "views") return;
    const value = write.next ?? write.previous ?? {};
    for (const action of ["delete", "apply", "put"]) {
      const next = action === "delete" ? undefined : value;
      const operation = action === "apply" ? (write.operation ?? {}) : undefined;
      for (const previous of [undefined, value]) this.visit({ ...write, action, next, previous, operation });
    }
  }

  /**
   * @param {Write} write
   * @returns {boolean} Whether it got somewhere new.
   */
  visit(write) {
    const { text, absent, refusal, action } = this.call(write);
    const { size } = this.reached;
    // A message may quote the value, but the column tells two checks on one line apart.
    const end = refusal ? (Object(refusal.error).stack?.split("\n", 3).join() ?? String(refusal.error).slice(0, 12)) : "accepted";
    this.reached.add(`${action} ${write.previous === undefined} ${end}`);
    for (const path of absent) {
      const place = `${path.join(".")} ${refusal && path === absent.at(-1) ? end : ""}`;
      if (this.reached.has(place)) continue;
      this.reached.add(place);
      for (const constant of this.constants) this.planned.push(() => withField(parse(text), path, constant));
    }
    const isNew = this.reached.size > size;
    if (isNew) this.distinct.push(text);
    if (isNew && !refusal) this.checkRepeated(write);
    if (isNew && (absent.length || refusal)) this.leads.push({ text, absent });
    const isOrdinary = action === (this.script.module.apply ? "apply" : "put");
    if (!refusal && isOrdinary) this.checkAccepted(write, action);
    if (!refusal && isOrdinary && isNew && write.previous === undefined) this.planUpdates(write);
    return isNew;
  }

  /** @param {Write} write One that was accepted. */
  checkRepeated(write) {
    const { refusal } = this.call(write);
    if (!refusal) return;
    const cause = "`validate` accepts a write and then refuses the same one, but on a node no call sees what an earlier one has left in a variable";
    this.problem ??= `${cause}; to keep a value unique, make it a key: ${this.script.explain(refusal.error)}`;
  }

  /**
   * Some values are valid only as the successor of another, such as a second version.
   * @param {Write} first An accepted write to a new key.
   */
  planUpdates(first) {
    if (!isObject(first.next) || this.script.domain.sight.level === "views") return;
    for (const name of Object.keys(first.next)) {
      for (const constant of this.constants) {
        if (typeof constant !== typeof first.next[name]) continue;
        this.planned.push(() => ({ ...first, previous: first.next, next: { ...first.next, [name]: constant } }));
      }
    }
  }

  /**
   * @param {Write} write
   * @param {string} action
   */
  checkAccepted(write, action) {
    const { script, warnings } = this;
    this.acceptsAnyCaller ||= write.caller === CALLER;
    if (script.domain.sight.level === "views") return;
    const error = write.previous !== undefined && !warnings.has("new") && this.call({ ...write, previous: undefined }).refusal?.error;
    if (error instanceof TypeError && this.failsOnPrevious(write, error)) {
      warnings.set("new", `new keys will be refused, because \`previous\` is undefined for them: ${script.explain(error)}`);
    }
    // A caller that the script names may be allowed to store what is invalid.
    if (warnings.has("valid") || (write.caller !== CALLER && this.words.includes(write.caller) && this.acceptsAnyCaller)) return;
    const { next, key, params, now, expiresAt, contentType, metadata } = write;
    const failed = [["merge", "block merges and `rejoin plugin unmerge`"], ["check", "fail `rejoin bucket validate`"]].flatMap(([other, effect]) => {
      const { refusal } = this.call({ next, key, params, now, expiresAt, contentType, metadata, action: other });
      return refusal ? [{ name: `"${other}"`, effect, ...refusal }] : [];
    });
    if (!failed[0]) return;
    warnings.set(
      "valid",
      `valid data will ${failed.map(({ effect }) => effect).join(", and ")}: \`validate\` accepts ${native.write(next).slice(0, SHOWN_MAX)} ` +
        `for "${action}", but refuses it for ${failed.map(({ name }) => name).join(" and ")}, without \`previous\` and \`caller\`; ` +
        `test \`action\` before using them: ${script.explain(failed[0].error)}`,
    );
  }

  /**
   * The error may also come from a field that a new value needs, and that this one lacks.
   * @param {Write} write
   * @param {Error} error
   * @returns {boolean}
   */
  failsOnPrevious(write, error) {
    return String(this.call({ ...write, previous: null }).refusal?.error) !== String(error) && /undefined/.test(error.message);
  }

  /**
   * @param {Write} given
   * @returns {{ text: string, action: string, absent: string[][], refusal?: { error: unknown } }}
   */
  call(given) {
    const { script, warnings } = this;
    const text = native.write(given);
    const write = parse(text);
    /** @type {string[][]} */
    const absent = [];
    const onRead = (/** @type {string[]} */ path) => {
      const name = path.at(-1) ?? "";
      if (path.length > DEPTH_MAX || (name in Array.prototype && !this.fields.has(name))) return;
      absent.push(path);
      // A name that comes from a generated value says nothing about a bucket's params.
      const isFixed = (/** @type {string} */ step) => this.fields.has(step) && !text.replaceAll(`"${step}":`, "").includes(`"${step}"`);
      if (path[0] === "params" && this.params.size < PARAMS_MAX && path.slice(1).every(isFixed)) this.params.set(path.join("."), path.slice(1));
    };
    for (const part of WATCHED) watchAbsent(write[part], [part], onRead);
    const call = trialCall(write);
    const ran = { text, absent, action: call.action };
    try {
      script.judge(write.next, call);
    } catch (error) {
      this.hasRefused ||= !(error instanceof TypeError);
      if (error instanceof LostValue) this.problem ??= script.explain(error);
      if (error instanceof Slip) warnings.set("slip", `some writes will be refused: ${script.explain(error)}`);
      return { ...ran, refusal: { error } };
    }
    return ran;
  }

  /** @returns {Write} */
  varied() {
    const { text, absent } = this.pick(this.pick([this.leads, this.leads.slice(-3)]));
    const write = parse(text);
    for (const path of absent) {
      // The last field that was read is the likeliest cause of a refusal.
      if (path !== absent.at(-1) && this.pick([true, false])) continue;
      withField(write, path, this.drawn());
    }
    const other = this.pick(["caller", "key", "contentType", "previous", "previous", "", "", "", "", ""]);
    if (other === "previous") write.previous &&= write.next ?? write.previous;
    else if (other) write[other] = this.pick(this.words);
    return write;
  }

  /** @returns {unknown} */
  drawn() {
    const word = this.pick(this.words);
    return this.pick([1, 1, this.pick(this.numbers), CALLER, this.pick(TEXTS), word, word, word, true, {}, [{}], [CALLER, word]]);
  }

  /**
   * The same choices on every node.
   * @template T
   * @param {T[]} items
   * @returns {T}
   */
  pick(items) {
    this.seed = (this.seed * 48271) % 2147483647;
    return /** @type {T} */ (items[this.seed % items.length]);
  }
}

/** @type {(write: Write, path: string[], value: unknown) => Write} */
export function withField(write, path, value) {
  const parent = path.slice(0, -1).reduce((outer, name) => outer?.[name], write);
  if (isObject(parent)) parent[path.at(-1) ?? ""] = value;
  return write;
}

/** @type {(text: string) => Write} */
export function parse(text) {
  return Object(native.parse(text, nearestNumber));
}
