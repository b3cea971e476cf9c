// Runs the same code in the script engine and in Node.js. Apart from DIFFERENCES, a script gets Node's result or an error that names
// what is missing. REJOIN_SEED and REJOIN_CASES choose other and more random cases.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { formatWithOptions } from "node:util";
import { runInThisContext } from "node:vm";
import { Engine } from "./engine.mjs";

process.env.TZ = "UTC";
const SEED = Number(process.env.REJOIN_SEED ?? 1);
const CASES = Number(process.env.REJOIN_CASES ?? 1000);

/** Those of docs/javascript.md, each with its outcome in a script. */
const DIFFERENCES = [
  ['JSON.parse("9007199254740993")', "bigint 9007199254740993"],
  ["JSON.stringify(1n)", '"1"'],
  ["Date.now()", "throws ReferenceError"],
  ['Date.parse("1970-01-01T05:00:00,5+05")', "number 500"],
  ['Date.parse("Thu Jan 01 01:00:01 CET 1970")', "number 1000"],
  ['Date.parse("1970-01-01 03:00:01 +0300 EEST")', "number 1000"],
  ["Math.random()", "throws ReferenceError"],
  ['"a".localeCompare("B")', "number 1"],
  ['["constructor", "__proto__"].some((name) => name in {})', "boolean false"],
  ["[2, 1].sort((a, b) => a > b).join()", '"1,2"'],
  ['URL.canParse("https://xn--0.example")', "boolean true"],
];

/** Runs on both sides, so it may use nothing around it. */
function outcome(work, ...parts) {
  const show = (value) => {
    if (typeof value === "string") return JSON.stringify(value);
    if (Object(value) !== value) return `${typeof value} ${Object.is(value, -0) ? "-0" : value}`;
    if (value instanceof Date) return `Date ${value.getTime()}`;
    if (value instanceof Error || value instanceof RegExp) return `${value}`;
    return value[Symbol.iterator] ? `${value[Symbol.toStringTag] ?? ""}[${[...value].map(show)}]` : `{${Object.entries(value).map(show)}}`;
  };
  try {
    return show(work(...parts));
  } catch (error) {
    return error.message.endsWith("is not supported in scripts") ? `unsupported: ${error.message}` : `throws ${error.name}`;
  }
}

const examiner = new Engine().load(
  "examiner.js",
  `import { examineGlobals } from "./analysis/globals.js";
import { tokenize } from "./analysis/tokens.js";
export const examine = (source) => JSON.stringify(examineGlobals(tokenize(source)));`,
);
const examine = (source) => JSON.parse(examiner.call("examine", source));
const engines = new Map();

/** The outcomes of a function in a script, for each list of arguments, and what it has logged. */
function inScript(work, cases = [[]]) {
  const inherited = JSON.stringify(examine(`${work}`).inherited);
  const runner = `import { clashOf, prepare } from "./runtime/environment.js";
    const { parse } = JSON;
    prepare(${inherited});
    export function run(request) {
      const [source, cases] = parse(request);
      const work = eval(source);
      return JSON.stringify(cases.map((parts) => (clashOf(parts, ${inherited}) ? "clash" : (${outcome})(work, ...parts))));
    }`;
  const engine = engines.get(inherited) ?? new Engine().load("runner.js", runner);
  if (inherited === "[]") engines.set(inherited, engine);
  return { outcomes: JSON.parse(engine.call("run", JSON.stringify([`(${work})`, cases]))), logged: engine.logged.splice(0) };
}

function compare(work, cases = [[]], unsupportedShareMax = 0) {
  const inNode = runInThisContext(`"use strict"; (${work})`);
  const all = inScript(work, cases).outcomes.map((script, index) => ({ given: cases[index], script, node: outcome(inNode, ...cases[index]) }));
  const differing = all.filter(({ script, node }) => script !== node);
  const silent = differing.filter(({ script }) => !script.startsWith("unsupported"));
  const wrong = differing.length - silent.length > cases.length * unsupportedShareMax ? differing : silent;
  const shown = wrong.slice(0, 8).map(({ given, script, node }) => `\n${JSON.stringify(given)}\n  script: ${script}\n  Node:   ${node}`);
  assert.equal(wrong.length, 0, `${wrong.length} cases differ, with REJOIN_SEED=${SEED}, in ${work}${shown.join("")}`);
}

/** Cases from `make(pick, some)`, which draw one of some choices, and a text of several. */
function random(make) {
  let state = SEED;
  const pick = (choices) => {
    state = (state * 48271) % 2147483647;
    return choices[state % choices.length];
  };
  const some = (choices) => Array.from({ length: pick([0, 1, 2, 3, 4, 5, 6]) }, () => pick(choices)).join("");
  return Array.from({ length: CASES }, () => make(pick, some));
}

const words = (text) => text.split("|");
const product = (firsts, seconds) => firsts.flatMap((first) => seconds.map((second) => [first, second]));

test("everyday idioms have Node's results, and get no warning", () => {
  const lines = readFileSync(new URL("node-idioms.txt", import.meta.url), "utf8").split("\n");
  for (const idiom of lines.filter((line) => line && !line.startsWith("//"))) {
    compare(`() => ${idiom}`);
    assert.deepEqual(examine(idiom).warnings, [], idiom);
  }
});

test("the documented differences stand", () => {
  for (const [code, expected] of DIFFERENCES) assert.deepEqual(inScript(`() => ${code}`).outcomes, [expected], code);
});

test("every global of Node is there with its members, or is reported at the push", () => {
  const members = [];
  for (const name of Object.getOwnPropertyNames(globalThis)) {
    const { refusal } = examine(`export function validate(next) { return ${name}.x; }`);
    assert.deepEqual(inScript((global) => global in globalThis && "there", [[name]]).outcomes, [refusal ? "boolean false" : '"there"'], name);
    if (refusal || name === "globalThis") continue;
    const own = (object) => Object.getOwnPropertyNames(object ?? {}).filter((member) => !/^(_.*|prototype|Console|context|createTask)$/.test(member));
    members.push(...own(globalThis[name]).map((member) => [name, member, false]));
    if (/^[A-Z]/.test(name) && name !== "Object") members.push(...own(globalThis[name].prototype).map((member) => [name, member, true]));
  }
  const has = `(name, member, isOfInstances) => {
    const global = globalThis[name];
    return member in (isOfInstances ? (name === "TextDecoder" ? new global() : global.prototype) : global);
  }`;
  compare(has, members);
});

test("dates are read as in Node", () => {
  const printed = Object.values({
    python: "2024-01-15 10:00:00-05:00|2024-01-15 10:00:00.123456+05:30|2024-01-15T10:00:00.123456|Mon Jan  5 10:00:00 2024|2024-01-15 10:00:00,123",
    postgres: "2024-01-15 10:00:00-05|2024-01-15 10:00:00.5+00|2024-01-15T10:00:00+05|1890-01-15 10:00:00+00:53:28|0044-03-15 BC|infinity",
    mysql: "2024-01-15 10:00:00|0000-00-00 00:00:00|9999-12-31 23:59:59.999999|20240115100000",
    sqlServer: "2024-01-15 10:00:00.1234567 -05:00|Jan 15 2024 10:00AM|Jan 15 2024 10:00:00:123PM",
    oracle: "15-JAN-24|15-JAN-24 10.00.00.000000 AM",
    go: "2024-01-15 10:00:00.123456789 -0500 EST|2024-01-15 10:00:00 +0100 CET|0001-01-01T00:00:00Z|2024-01-15 10:00:00 +0000 UTC m=+0.001",
    java: "Mon Jan 15 10:00:00 PST 2024|2024-01-15T10:00+01:00[Europe/Paris]|2024-01-15T10:00:00.000+0100|Jan 15, 2024, 10:00:00\u202fPM",
    ruby: "2024-01-15 10:00:00 -0500|2024-01-15 10:00:00 UTC|Mon, 15 Jan 2024 10:00:00.000000000 EST -05:00",
    dotnet: "1/15/2024 12:00:00 AM -05:00|2024-01-15 10:00:00Z|Monday, January 15, 2024 1:00 PM|/Date(1705312800000)/",
    php: "Monday, 15-Jan-2024 10:00:00 GMT|January 15th, 2024|2024-01-15 10:00:00.000000 Europe/Paris",
    internet: "Mon, 15 Jan 2024 10:00:00 -0500 (EST)|15/Jan/2024:10:00:00 +0000|Mon Jan 15 2024 10:00:00 GMT+0100 (Central European Time)",
    edges: "|2024|2024-1-5|15.01.2024|2023-02-30|2024-01-32|2024-01-15T24:00:00Z|2016-12-31T23:59:60Z|+275760-09-13T00:00:00Z|2024-W03-1|1705312800|item 1",
  }).flatMap(words);
  const pieces = words("| | |-|+|:|.|,|/|(|)|T|Z|0|1|00|05|12|13|24|31|59|60|99|0530|2024|pm|GMT|EDT|May|x");
  const mutated = random((pick) => {
    const parts = pick(printed).split(/(\d+| )/);
    return parts.with(pick([...parts.keys()]), pick(pieces)).with(pick([...parts.keys()]), pick(pieces)).join("");
  });
  const iso = ["2024|1969|0099|-000001", "-02|-12", "-01|-29|-31", "T| ", "00:00:00|23:59:59|24:00:00|10:30", "|.5|.9999|.012345678|.0123456789012", "|Z|-05:00|+19:59|+0530|-03"];
  const texts = [...printed, ...mutated, ...random((pick) => iso.map((part) => pick(words(part))).join(""))];
  const isExtension = (text) => Number.isNaN(Date.parse(text)) && /T[\d:.]+(,|[+-]\d\d$)| CET/.test(text);
  compare((text) => [Date.parse(text), new Date(text)], product(texts.filter((text) => !isExtension(text)), [null]));
});

test("localeCompare with a locale or options orders as in Node", () => {
  const ascii = Array.from({ length: 95 }, (_, index) => String.fromCharCode(32 + index));
  const alphabets = [ascii, "aAbB", "0019.-a ", "aáàÄåæÆeE", "sSßşš", "oOøöœeộơ", "dðđlłLiIıİnñ", "еЕёиЙйїіяz", "σςΣάαω€–"].map((letters) => [...letters]);
  const options = (pick) => ({
    numeric: pick([true, false]),
    sensitivity: pick([undefined, "base", "accent", "case"]),
    caseFirst: pick([undefined, "upper", "lower"]),
    ignorePunctuation: pick([undefined, undefined, true]),
  });
  const cases = (locales, sets) =>
    random((pick, some) => {
      const letters = pick(sets);
      const text = [...some(letters)];
      return [text.join(""), text.map((same) => pick([same, same, pick(letters)])).join("") + pick(["", pick(letters)]), pick(words(locales)), options(pick)];
    });
  const order = (a, b, locale, settings) => a.localeCompare(b, locale, settings);
  compare(order, cases("en|en-GB|de-DE|fr|it|nl|pt-BR|id|ms|ca|ga", alphabets));
  compare(order, cases("es|fr-CA|sv|fi|pl|ro|sl|is|vi|ru|uk|bg|el|he|ar|hi|zh|ko|ja|nb|nn|no|da|cs|sk|hr|bs|sr|hu|lt|lv|et|tr", [ascii, ascii, [..."aAchHiIjlsvwyz"], [..."nñäé"]]), 0.4);
  compare(order, cases("en", [[..."a1 $😀❤中あア한글’“…\u200b²"]]), 0.6);
});

test("numbers are formatted as in Node", () => {
  const styles = [{}, { style: "percent" }, { style: "currency", currency: "EUR" }, { useGrouping: false, minimumIntegerDigits: 2 }];
  const digits = [{}, { maximumFractionDigits: 0 }, { minimumFractionDigits: 4 }, { minimumFractionDigits: 1, maximumFractionDigits: 2 }];
  const options = product(styles, digits).map((parts) => Object.assign({}, ...parts));
  const numbers = words("0|-0|1.005|2.5|-0.0004|999.9995|1234567.891|1e21|5e-7|NaN|-Infinity");
  compare((text, settings) => [Number(text), -(10n ** 20n)].map((number) => number.toLocaleString("en-US", settings)), product(numbers, options));
});

test("URLs are read and changed as in Node", () => {
  const starts = words("https://|https://|HTTP:|ws:\\\\|ftp:///|git://|file://|mailto:|x:/|//|/| ");
  const users = words("||||u@|u:p:é@|@|a@b@");
  const hosts = words("example.com|A.Example.|bücher.example|ПРИМЕР.рф|localhost|0x7f.1|1.2.3.256|010.09|[::1]|[1:0:0:2:0:0:0:A]|[::ffff:1.2.3.4]|[1::2::3]|a b|%41|a%|");
  const ports = words("||||:|:80|:0443|:65536|:x");
  const rest = words("/|/a|/../b|/./|/%2E%2e/c|\\|?|#|=|&|+| x|é|😀|%|%C3|'|\"|{|`|\t");
  const parts = (text, base) => {
    const { href, origin, protocol, username, password, host, hostname, port, pathname, search, hash } = new URL(text, base ?? undefined);
    return [href, origin, protocol, username, password, host, hostname, port, pathname, search, hash].join(" ");
  };
  const bases = [null, "https://u@example.org:1/a/b?q#f", "git://example.org/a"];
  compare(parts, random((pick, some) => [[starts, users, hosts, ports].map(pick).join("") + some(rest), pick(bases)]));
  const changes = product(words("href|protocol|username|password|host|hostname|port|pathname|search|hash"), words("|http|1b.example:443|80|?a b|#é|/x/../y|ws://c"));
  compare((part, value) => Object.assign(new URL("https://u:p@example.com:80/a?q#f"), { [part]: value }).href, changes);
  compare((text) => [new URLSearchParams(text), `${new URLSearchParams(text)}`], random((_, some) => [some(words("a|=|&|?|+|%|%2B|%C3%A9|%FF|~|*| "))]));
});

test("text is encoded and decoded as in Node", () => {
  const texts = random((_, some) => [some(words("a|QQ|YWJj|=|==| |\n|+|/|-|é|\0|€|😀|\ud800"))]);
  for (const work of [(text) => btoa(text), (text) => atob(text), (text) => new TextEncoder().encode(text)]) compare(work, texts);
  const bytes = random((pick, some) => [[...Buffer.from(some(words("41|00|25|80|a0|bf|c0|c3|e0|ed|f0|f4|ff|e282ac|f09f|efbbbf41")), "hex")], pick([true, false])]);
  compare((list, fatal) => new TextDecoder("utf-8", { fatal }).decode(new Uint8Array(list)), bytes);
});

test("console shows values as Node does, on one line", () => {
  const lines = () => [
    [],
    ["text", undefined, null, -0, 1n, Symbol("s"), Math.max, /a/g, new Date(0), new Date(NaN)],
    [{ a: [1, "it's", 'a "b"\n'], "b-c": {}, constructor: 1 }, [], new Set([1]), new Map([["a", { b: 1 }]]), new Uint8Array(2)],
    ["%s has %d%% of %j%c, %i %f %O %s", "a", "5", { a: 1 }, "", 1.5, "2.5x", "q"],
  ];
  const expected = lines().map((parts) => formatWithOptions({ breakLength: Infinity }, ...parts));
  assert.deepEqual(inScript(`() => (${lines})().forEach((parts) => console.log(...parts))`).logged, expected);
  const { logged } = inScript(() => {
    const cycle = { error: new TypeError("x") };
    cycle.self = cycle;
    console.table(cycle);
    console.assert(true, "unseen");
    console.assert(false, "%j", cycle);
    console.count();
  });
  assert.deepEqual(logged, ["{ error: TypeError: x, self: [Circular] }", "Assertion failed: [Circular]", "default: 1"]);
});

test("what is not covered is named at the push and in the call", () => {
  for (const [code, name] of [
    ['"ä".localeCompare(String(1, 2), "sv")', '"sv"'],
    ['"a".localeCompare("b", "de", { collation: "phonebk" })', "collation"],
    ['(1).toLocaleString("de-DE")', "de-DE"],
    ['new Date(0).toLocaleDateString(undefined, { timeZone: "Asia/Tokyo", })', "Asia/Tokyo"],
    ['"I".toLocaleLowerCase("tr")', '"tr"'],
    ['new TextDecoder("utf-16le")', "utf-16le"],
    ['/(a)/.test("a") && RegExp.$1', "RegExp.$1"],
  ]) {
    assert.ok(examine(code).warnings[0]?.problem.includes(name), code);
    assert.ok(inScript(`() => ${code}`).outcomes[0].includes(name), code);
  }
});

test("a missing global refuses only a script that cannot work without it", () => {
  const verdicts = {
    refused: ["if (Buffer.byteLength(next) > 9) throw 1;", "const order = new Intl.Collator();", "return next > 5 ? Date.now() : 1;"],
    warned: [
      "if (next.debug) process.exit();",
      "if (next) return; fetch(next);",
      "try { Buffer.from(next); } catch {}",
      "return next.ok || globalThis.crypto.subtle;",
      "} function unused() { setTimeout(unused);",
      "Promise.resolve().then(next);",
      "next.sort((a, b) => a.at > b.at);",
    ],
    silent: [
      'if (typeof Buffer !== "undefined") Buffer.from(next);',
      "process(next); } function process() {",
      "Buffer.from(next); } globalThis.Buffer ??= {",
      "const { performance, a: crypto } = next; return performance.score + crypto.coin;",
      "next.map(process => process.id).map((a, File) => File.name);",
      'return { process: next.process, fetch(a) {}, name: "Buffer" };',
      "next.sort((a, b) => a.at > b.at ? 1 : -1);",
    ],
  };
  for (const [verdict, bodies] of Object.entries(verdicts)) {
    for (const body of bodies) {
      const { refusal, warnings } = examine(`export function validate(next) {\n${body} }`);
      assert.deepEqual([refusal?.line, warnings[0]?.line], [verdict === "refused" ? 2 : undefined, verdict === "warned" ? 2 : undefined], body);
    }
  }
});

test("the names of inherited members are ordinary data", () => {
  const tags = [[["constructor", "__proto__", "toString", "hasOwnProperty"]]];
  const count = "const counts = {}; for (const tag of tags) counts[tag] = (counts[tag] ?? 0) + 1; return Object.values(counts)";
  for (const [body, expected] of [
    [`if (tags.constructor !== Array) throw 1; ${count}.join()`, '"1,1,1,1"'],
    [`${count}.toString()`, '"1,1,1,1"'],
    ["for (let i = 0; i < 1; i++) return ({}).constructor === Object && tags.hasOwnProperty(0) && tags[i]", '"constructor"'],
    [`if (tags.constructor === Object) throw 1; ${count}`, "clash"],
  ]) {
    assert.deepEqual(inScript(`(tags) => { ${body} }`, tags).outcomes, [expected], body);
  }
});
