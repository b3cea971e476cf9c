// Merge rules that keep the laws by construction (docs/rules.md).
//
// Invariant: siblings that merge have one result in every order and grouping. No rule discards a value that an inner rule could
// have refused.

import { canonical } from "./canonical.js";
import { anyInstant, inSeconds, instant, isRecent, RECENT_SECONDS_MIN, sortable } from "./instant.js";

/**
 * What a rule gets beside the two values. An inner rule gets its own part of the ancestor.
 * @typedef {{ key?: string, params?: any, ancestor?: any }} MergeCall
 */

/**
 * Merges two values, or throws to keep them as siblings.
 * @typedef {(a: any, b: any, call?: MergeCall) => any} Rule
 */

/**
 * A rule, or a function of your own.
 * @typedef {(a: any, b: any, call: MergeCall) => any} InnerRule
 */

/**
 * How a rule is built. The analysis of a push reads it too.
 * @typedef {object} Definition
 * @property {"extreme" | "time" | "steps" | "union" | "newest" | "same" | "edited" | "record" | "byId" | "own"} kind
 * @property {(a: any, b: any, ancestor: any, call: MergeCall) => any} join Only that of `edited` gets null and undefined.
 * @property {boolean} [keepsScalars] Whether `join` accepts any scalar that is given twice, and returns it.
 * @property {"auto" | "latest" | "whole" | "first" | "sum" | "text" | "set" | "each"} [layout] For a bucket that merges edits, where most rules make a single value.
 * @property {{ list?: Definition }} [movable] The same object at all places that share their ids.
 * @property {Function} [own]
 * @property {unknown[]} [steps]
 * @property {string} [field] The time of `newest`, or the id of `byId`.
 * @property {Map<string, Definition>} [fields]
 * @property {Definition} [inner] For the other fields, or for the items.
 */

const SHOWN_MAX = 40;
/** What a side did to a value, for `edited`. Each yields to the next. */
const [UNCHANGED, REMOVED, CLEARED, CHANGED] = [0, 1, 2, 3];

/** @type {WeakMap<Function, Definition>} */
export const definitions = new WeakMap();

/** A data type cannot keep siblings, so its rules decide even between numbers that may or may not be times. */
export const usage = { isDataType: false };

/** Why a rule keeps the siblings. */
export class Unmergeable extends Error {
  /** @param {string} problem */
  constructor(problem) {
    super(`the value ${problem}`);
    this.problem = problem;
    this.path = "";
  }
}

/** The greater of two numbers, strings or booleans. */
export const max = extreme("max", 1);

/** The lesser of two numbers, strings or booleans. */
export const min = extreme("min", -1);

/** The later of two times, whatever their precision and zone. */
export const maxTime = extremeTime("maxTime", 1);

/** The earlier of two times, whatever their precision and zone. */
export const minTime = extremeTime("minTime", -1);

/** Each element of two arrays once, sorted. */
export const union = rule({
  kind: "union",
  layout: "set",
  join(a, b) {
    expect("array", a, b, "union");
    return sorted(a === b ? a : a.concat(b));
  },
});

/** The value, if both are equal. Otherwise the siblings stay. */
export const same = equality(() => "`same` keeps both");

/** The value of the later save, in a bucket that merges edits, unless both are arrays. The node picks it, so as a function this is like `same`. */
export const latest = equality((value) => (Array.isArray(value) ? "`latest` does not choose between arrays; use `union`, `byId` or `whole`" : needsEdits("latest")), "latest");

/** The same for a value that changes as a whole, even if it is an object or an array. */
export const whole = equality(() => needsEdits("whole"), "whole");

/** A value that keeps what was saved first, in a bucket that merges edits. */
const firstRule = equality(() => needsOrder("first"), "first");

/** A number to which each save adds its difference, in a bucket that merges edits. */
export const sum = equality(() => needsOrder("sum"), "sum");

/** A string that merges by words, in a bucket that merges edits. */
const textRule = equality(() => needsOrder("text"), "text");

export { firstRule as first, textRule as text };

/** The side that changed the value since the ancestor. Two different changes keep the siblings. */
export const edited = rule({ kind: "edited", layout: "auto", join: joinEdited });

const unnamed = equality((value) => {
  const fitting = Array.isArray(value) ? "`union` or `byId`" : isObject(value) ? "`record` or `newest`" : "`max`";
  return `it has no rule; give it one in \`record\`, such as ${fitting}, or \`latest\` in a bucket with \`--edits\``;
}, "auto");

/**
 * The later of these steps.
 * @param {...(string | number | boolean)} names
 * @returns {Rule}
 */
export function steps(...names) {
  const all = names.flat();
  const ranks = new Map(all.map((name, rank) => [name, rank]));
  if (!all.length || ranks.size < all.length || !all.every(isScalar)) {
    throw new TypeError('`steps` takes each step once, as in steps("placed", "paid")');
  }
  const rankOf = (/** @type {any} */ value) => ranks.get(value) ?? refuse(`is ${brief(value)}, which \`steps\` does not list`);
  return rule({ kind: "steps", steps: all, join: (a, b) => (rankOf(a) < rankOf(b) ? b : a) });
}

/**
 * The whole object whose `field` has the later time or the greater number.
 * @param {string} field
 * @returns {Rule}
 */
export function newest(field, /** @type {never[]} */ ...rest) {
  if (typeof field !== "string" || rest.length) throw new TypeError('`newest` takes the name of one field, as in newest("changedAt")');
  return rule({
    kind: "newest",
    field,
    join(a, b) {
      expect("object", a, b, "newest");
      const first = timeOf(a, field);
      if (a === b) return a;
      const second = timeOf(b, field);
      // A number may be a version or a bid.
      if (first.length !== second.length) refuse(`has ${brief(field)} as a number in one sibling and as a timestamp in another`);
      const byTime = first.length === 1 ? unixOrder(first[0] ?? 0, second[0] ?? 0, field) : order(first[0], second[0]) || order(first[1], second[1]);
      return (byTime || order(canonical(a), canonical(b))) < 0 ? b : a;
    },
  });
}

/**
 * Merges objects field by field. A field that one side lacks is kept, unless its rule is `edited`.
 * @param {Record<string, InnerRule>} fields
 * @param {InnerRule} others For the fields that are not named; as `same` by default.
 * @returns {Rule}
 */
export function record(fields, others = unnamed) {
  if (!isObject(fields)) throw new TypeError("`record` takes an object of rules, as in record({ tags: union })");
  const named = new Map(Object.entries(fields).map(([name, field]) => [name, definitionOf(field, `the rule for ${brief(name)}`)]));
  return rule(recordOf(named, definitionOf(others, "the second argument of `record`")));
}

/**
 * Merges objects with any keys, each value by the same rule.
 * @param {InnerRule} inner
 * @returns {Rule}
 */
export function each(inner) {
  return rule({ ...recordOf(new Map(), definitionOf(inner, "the argument of `each`")), layout: "each" });
}

/**
 * Merges arrays of objects item by item, and sorts them by the id in `field`.
 * @param {string} field
 * @param {InnerRule} item
 * @returns {Rule}
 */
export function byId(field, item) {
  if (typeof field !== "string") throw new TypeError('`byId` takes the name of a field and a rule, as in byId("id", newest("at"))');
  const given = definitionOf(item, "the second argument of `byId`");
  if (["extreme", "time", "steps", "union", "byId"].includes(given.kind)) {
    throw new TypeError('the rule of `byId` merges whole objects, as in byId("id", record({ count: max }))');
  }
  // The id need not fit the rule of the other fields.
  const inner = given.fields && given.inner ? recordOf(new Map(given.fields).set(field, definitionOf(same, "")), given.inner) : given;
  return rule({
    kind: "byId",
    field,
    inner,
    join(a, b, ancestor, call) {
      expect("array", a, b, "byId");
      const first = indexed(a, field);
      const second = a === b ? first : indexed(b, field);
      const before = new Map(Array.isArray(ancestor) ? ancestor.map((old) => [canonical(part(old, field) ?? null), old]) : []);
      const merged = sorted([...a, ...b].map((object) => object[field])).map((id) => {
        const text = canonical(id);
        try {
          return combine(inner, first.get(text), second.get(text), before.get(text), call);
        } catch (error) {
          throw below(error, `[${field}=${brief(id)}]`);
        }
      });
      return merged.filter((kept) => kept !== undefined);
    },
  });
}

/**
 * A list whose items can move between all places that use the returned rule, in a bucket that merges edits.
 * @param {(self: Rule, b: any) => any} list A `byId` or `union`. For a tree, a function that makes one from the rule itself.
 * @returns {Rule}
 */
export function movable(list) {
  /** @type {NonNullable<Definition["movable"]>} */
  const shared = {};
  // To all that walk through a rule, the inner lists of a tree are single values.
  const self = rule({ ...definitionOf(equality(() => needsOrder("movable")), ""), movable: shared });
  const given = definitions.get(typeof list === "function" && !definitions.has(list) ? list(self, undefined) : list);
  if (given?.movable || (given?.kind !== "byId" && given?.kind !== "union")) {
    throw new TypeError('`movable` takes `union` or a `byId`, as in movable(byId("id", record({}, latest)))');
  }
  shared.list = given;
  return rule({ ...given, movable: shared });
}

/**
 * Throws unless `given` can serve as a rule.
 * @param {any} given
 * @param {string} what
 * @returns {Definition}
 */
export function definitionOf(given, what) {
  if (isObject(given)) throw new TypeError(`${what} is an object; write record({…}) around it`);
  if (typeof given !== "function") throw new TypeError(`${what} must be a rule, such as \`max\`, or a function of two values`);
  if ([steps, newest, record, each, byId, movable].includes(given)) throw new TypeError(`${what} needs its arguments: ${given.name}(…)`);
  if (given === Math.max || given === Math.min) throw new TypeError(`${what} is Math.${given.name}; import \`${given.name}\` instead`);
  /** @type {Definition["join"]} */
  const join = (a, b, ancestor, call) => {
    // The function may change one argument while it reads the other.
    const merged = given(a, a === b && typeof b === "object" ? structuredClone(b) : b, { ...call, ancestor: ancestor ?? undefined });
    if (merged === undefined) throw new TypeError(`${what} returned nothing`);
    if (merged === null) refuse("was merged to null by your function, which would discard both sides");
    return merged;
  };
  return definitions.get(given) ?? { kind: "own", own: given, join };
}

/**
 * @param {Definition} definition
 * @returns {Rule}
 */
function rule(definition) {
  /** @type {Rule} */
  const merge = (...given) => {
    if (given.length < 2) throw new TypeError("this rule takes no options; write its name without parentheses");
    const [a, b, call = {}] = given;
    return combine(definition, a, b, call.ancestor, call);
  };
  definitions.set(merge, definition);
  return merge;
}

/**
 * A value that only one side has goes through its rule too, or it would be sorted in one grouping and not in another.
 * @type {(definition: Definition, a: any, b: any, ancestor: any, call: MergeCall) => any}
 */
export function combine(definition, a, b, ancestor, call) {
  if (definition.kind === "edited") return joinEdited(a, b, ancestor, call);
  const first = a ?? b;
  if (first === undefined || first === null) return a === null ? a : b;
  return definition.join(first, b ?? a, ancestor, call);
}

/** @type {(name: string, sign: number) => Rule} */
function extreme(name, sign) {
  return rule({
    kind: "extreme",
    keepsScalars: true,
    join(a, b) {
      if (typeof a !== typeof b || typeof a === "object") {
        for (const value of [a, b]) {
          if (!isScalar(value)) refuse(`is ${brief(value)}, and \`${name}\` takes a number, a string or a boolean`);
        }
        if (kindOf(a) !== kindOf(b)) refuse(`is ${both(a, b)}, which \`${name}\` cannot compare`);
      }
      if (a === b) return a;
      if (typeof a === "string") return sign * (order(sortable(a), sortable(b)) || order(a, b)) > 0 ? a : b;
      // Small numbers are no times, and the calls cost more than this check.
      if (a >= RECENT_SECONDS_MIN && order(inSeconds(a), inSeconds(b)) * order(a, b) < 0 && isRecent(a) && isRecent(b) && !usage.isDataType) {
        refuse(`is ${both(a, b)}, which look like times in different units; for times, use \`${name}Time\` instead of \`${name}\``);
      }
      return sign * (order(a, b) || order(canonical(a), canonical(b))) > 0 ? a : b;
    },
  });
}

/** @type {(name: string, sign: number) => Rule} */
function extremeTime(name, sign) {
  const read = (/** @type {unknown} */ value) =>
    anyInstant(value) ?? refuse(`is ${brief(value)}, and \`${name}\` takes a Unix time or one such as "2026-01-15T10:00:00Z"`);
  return rule({
    kind: "time",
    join(a, b) {
      const first = read(a);
      if (a === b) return a;
      const second = read(b);
      return sign * (order(first[0], second[0]) || order(first[1], second[1]) || order(canonical(a), canonical(b))) > 0 ? a : b;
    },
  });
}

/** @type {(advice: (value: unknown) => string, layout?: Definition["layout"]) => Rule} */
function equality(advice, layout) {
  return rule({ kind: "same", layout, keepsScalars: true, join: (a, b) => (isEqual(a, b) ? a : refuse(`is ${both(a, b)}, and ${advice(a)}`)) });
}

/** @type {(name: string) => string} */
function needsEdits(name) {
  return `\`${name}\` cannot tell which was saved later; it works only in the resolver of a bucket with \`--edits\`, and not inside a function of your own`;
}

/** @type {(name: string) => string} */
function needsOrder(name) {
  return `\`${name}\` merges only saves that were made under it, in a bucket with \`--edits\`, and not inside a function of your own`;
}

/** @type {Definition["join"]} */
function joinEdited(a, b, ancestor, call) {
  if (isEqual(a, b)) return a;
  const first = editOf(a, ancestor);
  const second = editOf(b, ancestor);
  if (first !== second) return first > second ? a : b;
  if (call.ancestor === undefined) refuse(`is ${both(a, b)}, and \`edited\` has no ancestor that shows which is the change`);
  if (!isObject(a) || !isObject(b)) refuse(`was changed to ${both(a, b)}`);
  return recordOf(new Map(), definitionOf(edited, "")).join(a, b, ancestor, call);
}

/** @type {(value: unknown, ancestor: unknown) => number} */
function editOf(value, ancestor) {
  if (isEqual(value, ancestor)) return UNCHANGED;
  if (value === undefined) return REMOVED;
  return value === null ? CLEARED : CHANGED;
}

/** @type {(fields: Map<string, Definition>, inner: Definition) => Definition} */
function recordOf(fields, inner) {
  const hasFields = fields.size > 0;
  const hasEdited = [inner, ...fields.values()].some(({ kind }) => kind === "edited");
  /** @type {Definition["join"]} */
  function join(a, b, ancestor, call) {
    expect("object", a, b, hasFields ? "record" : "each");
    const merged = a === b ? { ...a } : { ...a, ...b };
    // Without a prototype, "constructor" and "__proto__" are ordinary names.
    const first = a === b ? merged : { __proto__: null, ...a };
    // Only `edited` tells a field that `b` lacks from one that is as in `a`.
    const second = a === b || !hasEdited ? merged : { __proto__: null, ...b };
    for (const name of Object.keys(merged)) {
      const definition = hasFields ? (fields.get(name) ?? inner) : inner;
      const right = second[name];
      // Most fields are in no conflict, and the calls cost more than this check. Zero is left out because it has two signs.
      if (definition.keepsScalars && right && (first[name] ?? right) === right && typeof right !== "object") continue;
      try {
        const before = ancestor === undefined ? ancestor : part(ancestor, name);
        const value = combine(definition, first[name], right, before, call);
        if (value === undefined) delete merged[name];
        else merged[name] = value;
      } catch (error) {
        throw below(error, `.${name.slice(0, SHOWN_MAX)}`);
      }
    }
    return merged;
  }
  return { kind: "record", fields, inner, join };
}

/**
 * The items by the canonical text of their ids.
 * @type {(items: unknown[], field: string) => Map<string, unknown>}
 */
function indexed(items, field) {
  const found = new Map();
  for (const item of items) {
    const id = part(item, field) ?? refuse(`has an item without ${brief(field)}: ${brief(item)}`);
    const text = canonical(id);
    if (found.has(text)) refuse(`has two items whose ${brief(field)} is ${brief(id)}`);
    found.set(text, item);
  }
  return found;
}

/**
 * A number alone, or the two parts of an instant.
 * @type {(object: unknown, field: string) => (number | bigint)[]}
 */
function timeOf(object, field) {
  const time = part(object, field) ?? refuse(`lacks ${brief(field)}, which \`newest\` compares`);
  if (typeof time === "number" || typeof time === "bigint") return [time];
  // Protobuf's JSON has 64-bit integers as strings.
  const read = typeof time === "string" && (instant(time) ?? (/^\d{1,40}$/.test(time) && [BigInt(time)]));
  return read || refuse(`has ${brief(time)} as ${brief(field)}, and \`newest\` takes a number or a time such as "2026-01-15T10:00:00Z"`);
}

/**
 * Orders Unix times whatever their units, and other numbers by size. Refuses a pair for which it cannot tell which of the two is meant.
 * @type {(a: number | bigint, b: number | bigint, field: string) => number}
 */
function unixOrder(a, b, field) {
  const bySize = order(a, b);
  const byTime = order(inSeconds(a), inSeconds(b)) || bySize;
  if (byTime === bySize || usage.isDataType || (isRecent(a) && isRecent(b))) return byTime;
  return refuse(`has ${both(a, b)} as ${brief(field)}, which may be times in different units; write all times in one unit, or as timestamps`);
}

/**
 * Each value once, by kind. The engine's own orders are used where they fit, because a comparator costs far more fuel.
 * @type {(values: unknown[]) => unknown[]}
 */
function sorted(values) {
  /** @type {any[]} */
  const numbers = [];
  const strings = [];
  const byText = new Map();
  let hasBigInts = false;
  for (const value of values) {
    const type = typeof value;
    if (type === "string") strings.push(value);
    else if (type === "number" || type === "bigint") numbers.push(value);
    else if (value !== null && type !== "boolean") byText.set(canonical(value), value);
    hasBigInts ||= type === "bigint";
  }
  const constants = [null, false, true].filter((constant) => values.includes(constant));
  const ascending = hasBigInts ? numbers.sort((a, b) => (a < b ? -1 : a > b ? 1 : order(typeof a, typeof b))) : new Float64Array(numbers).sort();
  const scalars = [...constants, ...ascending, ...strings.sort()].filter((value, index, all) => index === 0 || value !== all[index - 1]);
  return scalars.concat([...byText.keys()].sort().map((text) => byText.get(text)));
}

/** @type {(a: any, b: any) => number} */
function order(a, b) {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** @type {(a: unknown, b: unknown) => boolean} */
function isEqual(a, b) {
  return a === b || (typeof a === "object" && typeof b === "object" && canonical(a) === canonical(b));
}

/** @type {(value: unknown) => string} */
function kindOf(value) {
  if (typeof value !== "object") return typeof value === "bigint" ? "number" : typeof value;
  return value === null ? "null" : Array.isArray(value) ? "array" : "object";
}

/** @type {(value: unknown) => boolean} */
export function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** @type {(value: unknown) => boolean} */
function isScalar(value) {
  return typeof value === "string" || typeof value === "number" || typeof value === "boolean" || typeof value === "bigint";
}

/** @type {(object: any, name: string) => unknown} */
export function part(object, name) {
  return isObject(object) && Object.hasOwn(object, name) ? object[name] : undefined;
}

/** @type {(kind: string, a: unknown, b: unknown, name: string) => void} */
function expect(kind, a, b, name) {
  if (kindOf(a) !== kind || kindOf(b) !== kind) refuse(`is ${brief(kindOf(a) === kind ? b : a)}, and \`${name}\` takes an ${kind}`);
}

/**
 * @param {string} problem
 * @returns {never}
 */
function refuse(problem) {
  throw new Unmergeable(problem);
}

/**
 * Adds a step to the front of an error's path.
 * @type {(error: unknown, step: string) => unknown}
 */
export function below(error, step) {
  if (error instanceof Unmergeable) {
    error.path = step + error.path;
    error.message = `${error.path} ${error.problem}`;
  }
  return error;
}

/** @type {(a: unknown, b: unknown) => string} */
export function both(a, b) {
  return `${brief(a)} in one sibling and ${brief(b)} in another`;
}

/** @type {(value: unknown) => string} */
function brief(value) {
  const text = canonical(value);
  return text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
}
