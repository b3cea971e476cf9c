// Finds the times that `max`, `min` and `newest` can put in the wrong order.
//
// Invariant: it only words warnings, and changes no result.

import { instant, RECENT_SECONDS_MAX, RECENT_SECONDS_MIN, ticksPerSecond } from "../rules/instant.js";
import { part } from "../rules/rules.js";
import { brief } from "./shape.js";

/** @typedef {import("../rules/rules.js").Definition["kind"]} Kind */

/**
 * A place of a document at which a rule compares values.
 * @typedef {object} Comparison
 * @property {Kind} kind
 * @property {(string | string[])[]} steps A list stands for every member but those listed.
 * @property {string} [example] A time that the examples have there.
 */

/** @type {Record<number, string>} */
const UNITS = { 1: "seconds", 1000: "milliseconds", 1000000: "microseconds", 1000000000: "nanoseconds" };
/** Every put is checked, so only this many members of a collection are. */
const MEMBERS_MAX = 4;
/** The writer of such a time drops trailing zeros, or uses a local zone. */
const VARYING = /:\d\d[.,](\d{1,2}|\d{4,5}|\d{8})(?!\d)|:\d\d(?:[.,]\d+)? ?[+-](?!00)\d\d/;
const AS_TEXT = "`max` and `min` compare times as text, which is wrong if their format, precision or zone differs; use `maxTime` or `minTime`";

/**
 * A warning if the rule cannot be trusted with times that are written like these two.
 * @type {(kind: Kind, a: unknown, b: unknown) => string | undefined}
 */
export function mixedTimes(kind, a, b) {
  const first = formOf(kind, a);
  const second = first && formOf(kind, b);
  if (!second || first === second) return undefined;
  if (!unitOf(a) || !unitOf(b)) return `${brief(a)} meets ${brief(b)}, but ${AS_TEXT}`;
  const advice = kind === "newest" ? "`newest` takes the greater number even if it is older; write all times in one unit" : "`max` and `min` ignore units; use `maxTime` or `minTime`";
  return `${a} looks like a time in ${first} and ${b} like one in ${second}, but ${advice}`;
}

/**
 * Rules out most pairs for a fraction of the fuel of `mixedTimes`.
 * @type {(a: any, b: any) => boolean}
 */
export function mayBeMixed(a, b) {
  if (typeof a === "number" && typeof b === "number") return a > 100 * b || b > 100 * a;
  return typeof a !== "string" || (a.length >= 10 && !(a.length === b.length && a[10] === b[10] && a.at(-1) === "Z" && b.at(-1) === "Z"));
}

/**
 * A warning about a time in one document, before it meets another.
 * @type {(comparisons: Comparison[], document: unknown) => string | undefined}
 */
export function doubtfulTime(comparisons, document) {
  for (const { kind, steps, example } of comparisons) {
    for (const value of valuesAt(steps, [document], MEMBERS_MAX)) {
      const mixed = example && mixedTimes(kind, value, example);
      if (mixed) return `at ${pathOf(steps)}, the time is written unlike the script's example: ${mixed}`;
      const varies = !example && kind === "extreme" && typeof value === "string" && instant(value) && (VARYING.test(value) || value[4] !== "-");
      if (varies) return `at ${pathOf(steps)}, ${brief(value)} is a time, but ${AS_TEXT}`;
    }
  }
  return undefined;
}

/** @type {(steps: Comparison["steps"], documents: any[], max: number) => unknown[]} */
export function valuesAt(steps, documents, max) {
  let values = documents;
  for (const step of steps) {
    const found = [];
    for (const value of values) {
      if (typeof step === "string") found.push(part(value, step));
      else if (typeof value === "object") {
        for (const name in value) if (!step.includes(name) && found.push(value[name]) >= max) break;
      }
    }
    values = found;
  }
  return values;
}

/** @type {(steps: Comparison["steps"]) => string} */
export function pathOf(steps) {
  return steps.map((step) => (typeof step === "string" ? `.${step}` : ".*")).join("") || "the top level";
}

/**
 * A rule orders times of one form correctly. Undefined for other values, and for the timestamps that `newest` reads.
 * @type {(kind: Kind, value: unknown) => string | undefined}
 */
export function formOf(kind, value) {
  if (kind === "newest" || typeof value !== "string" || !instant(value)) return unitOf(value);
  // No two dates with the name of a month have one form.
  return value.replace(/^\d{4}-\d\d-\d\d(.[\d:.,]+)?/, (time) => time.replace(/\d/g, "0"));
}

/** @type {(value: unknown) => string | undefined} */
function unitOf(value) {
  const time = typeof value === "object" ? 0 : Number(value);
  const ticks = time >= RECENT_SECONDS_MIN && ticksPerSecond(time);
  return ticks && time >= RECENT_SECONDS_MIN * ticks && time < RECENT_SECONDS_MAX * ticks ? UNITS[ticks] : undefined;
}
