// Composes the rules of the module "rejoin" at random, runs them in the engine, and compares them with a model.
//
// The model shares no code with the rules. It takes all siblings at once, so it has no order and no grouping.

import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual as equal } from "node:util";
import { Engine } from "./engine.mjs";

const SEED = Number(process.env.REJOIN_SEED ?? Math.floor(Math.random() * 2 ** 31));
const COMPOSITIONS = Number(process.env.REJOIN_SEEDS ?? 300);
const CASES = 6;
const KEPT = "the siblings are kept";
const STEPS = ["placed", "paid", "shipped"];
const NAMES = ["a", "b", "constructor", "__proto__", "10"];
// Each list is in ascending order, and the times of an inner list are one instant.
const LARGE = "large integer";
const SCALARS = [[false, true], [-1, 0, 1, 1.5, 2, 10, LARGE], ["", "10", "2023-02-29", "9", "B", "a", "é"]];
const ELEMENTS = [null, ...SCALARS.flat(), [1], [], { a: 1 }, { a: 2, b: 1 }];
const TIMES = [
  [[1], [2, "2"], [10], [LARGE]],
  [
    ["0001-01-01T00:00:00Z"],
    ["1900-01-01"],
    ["2024-01-15T12:00Z", "2024-01-15 17:30:00+05:30", "2024-01-15 12:00:00 UTC", "Mon, 15 Jan 2024 12:00:00 GMT"],
    ["2024-01-15 10:00:00-05:00", "2024-01-15 10:00:00 -0500 EST", "2024-01-15T16:00+01:00[Europe/Berlin]", "2024-01-15 15:00:00+00"],
    ["2024-01-15T15:00:00.000001"],
    ["2024-01-15 15:00:00.0000020 +00:00"],
  ],
];

let state = SEED;
function below(bound) {
  state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
  return Math.floor((state / 2 ** 32) * bound);
}
const pick = (list) => list[below(list.length)];
const some = (list) => list.filter(() => below(3) > 0);
const isObject = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
const field = (value, name) => (isObject(value) && Object.hasOwn(value, name) ? value[name] : undefined);

function text(value) {
  if (value === LARGE) return "9007199254740993";
  if (Array.isArray(value)) return `[${value.map(text)}]`;
  if (!isObject(value)) return JSON.stringify(value);
  const names = Object.keys(value).filter((name) => value[name] !== undefined);
  return `{${names.sort().map((name) => `"${name}":${text(value[name])}`)}}`;
}

function compose(depth, isItem = false) {
  const leaves = isItem ? ["newest", "edited", "same"] : ["max", "min", "steps", "union", "newest", "same", "edited", "edited"];
  const kind = pick(depth > 0 && below(4) ? ["record", "record", "each", isItem ? "each" : "byId"] : leaves);
  const rule = { kind, scalars: pick(SCALARS), times: pick(TIMES), fields: new Map(), isItem };
  if (kind === "record") for (const name of some(NAMES)) rule.fields.set(name, compose(depth - 1));
  if (kind === "each" || kind === "byId" || (kind === "record" && below(2))) rule.inner = compose(depth - 1, kind === "byId");
  return rule;
}

function source({ kind, fields, inner }) {
  if (kind === "record") return `record({${[...fields].map(([name, rule]) => `["${name}"]: ${source(rule)}`)}}, ${inner ? source(inner) : ""})`;
  if (inner) return `${kind}(${kind === "byId" ? '"id", ' : ""}${source(inner)})`;
  return { steps: `steps(...${text(STEPS)})`, newest: 'newest("at")' }[kind] ?? kind;
}

const SAME = { kind: "same", scalars: SCALARS[1] };
const ruleOf = (rule, name) => (rule.isItem && name === "id" ? SAME : (rule.fields.get(name) ?? rule.inner ?? SAME));

function draw(rule) {
  if (!below(150)) return pick([...ELEMENTS, { at: "2023-02-29" }, [{ id: 2 }, { id: 2 }]]);
  if (!below(20)) return null;
  switch (rule.kind) {
    case "steps":
      return pick(STEPS);
    case "union":
      return Array.from({ length: below(4) }, () => pick(rule.scalars === SCALARS[0] ? ELEMENTS : rule.scalars));
    case "newest":
      return { at: pick(pick(rule.times)), by: pick(rule.scalars) };
    case "same":
      return rule.scalars[below(12) ? 0 : 1];
    case "edited":
      return rule.times === TIMES[0] ? rule.scalars[below(6) ? 0 : 1] : { x: below(8) ? 0 : below(3), y: below(8) ? { z: 0 } : {} };
    case "byId":
      return some(["a", 10, 2]).map((id) => {
        const item = draw(rule.inner);
        return { ...(isObject(item) && item), id };
      });
    case "record":
    case "each":
      return Object.fromEntries(some(some(NAMES)).map((name) => [name, draw(ruleOf(rule, name))]));
    default:
      return pick(rule.scalars);
  }
}

function need(condition) {
  if (!condition) throw KEPT;
}

function byField(objects, merge) {
  need(objects.every(isObject));
  const names = new Set(objects.flatMap(Object.keys));
  return Object.fromEntries([...names].map((name) => [name, merge(name, objects.map((object) => field(object, name)))]));
}

function model(rule, all, old, hasAncestor) {
  const isEdit = rule.kind === "edited" && hasAncestor;
  const counted = isEdit ? all.filter((value) => !equal(value, old)) : all;
  if (!counted.length) return old;
  const values = counted.filter((value) => value !== undefined && value !== null);
  if (!values.length) return counted.includes(null) ? null : undefined;
  const present = (list) => list.filter((value) => values.includes(value));
  switch (rule.kind) {
    case "max":
    case "min":
    case "steps": {
      const family = (rule.kind === "steps" ? [STEPS] : SCALARS).find((list) => values.every((value) => list.includes(value)));
      need(family);
      return present(family).at(rule.kind === "min" ? 0 : -1);
    }
    case "union":
      need(values.every(Array.isArray));
      return [...ELEMENTS, { id: 2 }].filter((element) => values.flat().some((other) => equal(element, other)));
    case "newest": {
      const family = TIMES.find((times) => values.every((value) => times.flat().includes(field(value, "at"))));
      need(family);
      const latest = family.map((times) => values.filter(({ at }) => times.includes(at))).findLast(({ length }) => length);
      return latest.find((value) => text(value) === latest.map(text).sort().at(-1));
    }
    case "byId": {
      const ids = (list) => list.map((item) => field(item, "id"));
      need(values.every((list) => Array.isArray(list) && new Set([undefined, ...ids(list)]).size > list.length));
      const item = (list, id) => (Array.isArray(list) ? list[ids(list).indexOf(id)] : undefined);
      return [2, 10, "a"].flatMap((id) => model(rule.inner, values.map((list) => item(list, id)), item(old, id), hasAncestor) ?? []);
    }
    case "record":
    case "each":
      return byField(values, (name, parts) => model(ruleOf(rule, name), parts, field(old, name), hasAncestor));
    default:
      if (values.every((value) => equal(value, values[0]))) return values[0];
      need(isEdit);
      return byField(values, (name, parts) => model(rule, parts, field(old, name), true));
  }
}

const DRIVER = `
import * as rules from "./rules/index.js";
import { Unmergeable } from "./rules/rules.js";
import { prepare } from "./runtime/environment.js";
import { native } from "./runtime/native.js";
import { exactNumber } from "./runtime/numbers.js";
prepare([]);
export function run(request) {
  const [source, [a, b, c], ancestor] = JSON.parse(request);
  const rule = new Function(...Object.keys(rules), "return " + source)(...Object.values(rules));
  const read = (text) => native.parse(text, exactNumber);
  const m = (x, y) => native.write(rule(read(x), read(y), { ancestor: ancestor ? read(ancestor) : undefined }));
  const ways = [() => m(m(a, b), c), () => m(a, m(b, c)), () => m(m(c, a), b), () => m(m(b, a), m(c, b)), () => m(m(m(a, a), m(b, c)), a)];
  return JSON.stringify(ways.map((way) => {
    try { return way(); } catch (error) { if (error instanceof Unmergeable) return "${KEPT}"; throw error; }
  }));
}`;

for (const hasAncestor of [false, true]) {
  test(`composed rules match the model in every order and grouping, ${hasAncestor ? "with" : "without"} an ancestor`, (context) => {
    const engine = new Engine().load("driver.js", DRIVER);
    let merged = 0;
    for (let round = 0; round < COMPOSITIONS; round++) {
      const rule = compose(1 + below(3));
      for (let index = 0; index < CASES; index++) {
        const siblings = [draw(rule), draw(rule), draw(rule)];
        const ancestor = hasAncestor ? pick([siblings[0], draw(rule), draw(rule)]) : undefined;
        let expected = KEPT;
        try {
          expected = text(model(rule, siblings, ancestor, hasAncestor));
          merged++;
        } catch (error) {
          if (error !== KEPT) throw error;
        }
        const request = [source(rule), siblings.map(text), text(ancestor)];
        for (const got of JSON.parse(engine.call("run", JSON.stringify(request)))) {
          assert.equal(got, expected, `REJOIN_SEED=${SEED}\n${request.flat().join("\n")}\ngot ${got}\nnot ${expected}`);
        }
      }
    }
    context.diagnostic(`${merged} of ${COMPOSITIONS * CASES} cases merged`);
    assert.ok(merged >= (COMPOSITIONS * CASES) / 2, `REJOIN_SEED=${SEED}: only ${merged} cases merged`);
  });
}
