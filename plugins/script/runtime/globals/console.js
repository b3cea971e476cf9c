// `console`, which writes to the plugin's log. Values look as they do in Node.js, but on one line and to a greater depth.

import { native } from "../native.js";

const LEVELS = { debug: 0, log: 1, info: 1, dirxml: 1, group: 1, groupCollapsed: 1, warn: 2, error: 3, trace: 3 };
/** A log has no indentation, and a script has no clock. */
const SILENT = ["groupEnd", "clear", "time", "timeLog", "timeEnd", "timeStamp", "profile", "profileEnd"];
/** A line of the log is cut short anyway, so more would only cost fuel. */
const DEPTH_MAX = 8;
const ITEMS_MAX = 100;
const VALUES_MAX = 200;

/** @type {Record<string, (value: any) => string>} */
const PLACEHOLDERS = {
  s: shown,
  d: (value) => shown(typeof value === "bigint" ? value : Number(value)),
  i: (value) => shown(typeof value === "bigint" ? value : Number.parseInt(value, 10)),
  f: (value) => shown(Number.parseFloat(value)),
  j: jsonOf,
  o: inspect,
  O: inspect,
  c: () => "",
};

/** @type {Map<string, number>} */
const counts = new Map();

/** @type {Record<string, (...parts: any[]) => void>} */
export const console = {
  dir: (value) => native.log(LEVELS.log, inspect(value)),
  table: (value) => native.log(LEVELS.log, shown(value)),
  assert(holds, ...parts) {
    if (!holds) native.log(LEVELS.warn, parts.length ? `Assertion failed: ${format(parts)}` : "Assertion failed");
  },
  count(label = "default") {
    counts.set(label, (counts.get(label) ?? 0) + 1);
    native.log(LEVELS.log, `${label}: ${counts.get(label)}`);
  },
  countReset(label = "default") {
    counts.delete(label);
  },
};
for (const [name, level] of Object.entries(LEVELS)) console[name] = (...parts) => native.log(level, format(parts));
for (const name of SILENT) console[name] = () => {};

/** @type {(parts: unknown[]) => string} */
function format(parts) {
  const [first, ...rest] = parts;
  if (typeof first !== "string" || !rest.length) return parts.map(shown).join(" ");
  const head = first.replace(/%([sdifjoOc%])/g, (whole, letter) => {
    if (letter === "%") return letter;
    return rest.length ? PLACEHOLDERS[letter]?.(rest.shift()) : whole;
  });
  return [head, ...rest.map(shown)].join(" ");
}

/** @type {(value: unknown) => string} */
function shown(value) {
  return typeof value === "string" ? value : inspect(value);
}

/** @type {(value: unknown) => string} */
function jsonOf(value) {
  try {
    return JSON.stringify(value);
  } catch {
    return "[Circular]";
  }
}

/** @type {(root: unknown) => string} */
function inspect(root) {
  /** @type {object[]} */
  const parents = [];
  let count = 0;
  /** @type {(value: any) => string} */
  function show(value) {
    count++;
    if (typeof value === "string") return quoted(value);
    if (typeof value === "bigint") return `${value}n`;
    if (typeof value === "function") return value.name ? `[Function: ${value.name}]` : "[Function (anonymous)]";
    if (typeof value !== "object" || value === null) return Object.is(value, -0) ? "-0" : String(value);
    if (parents.includes(value)) return "[Circular]";
    const type = Object.getPrototypeOf(value)?.constructor?.name ?? "Object";
    if (type !== "Object" && type !== "Array") {
      if (value instanceof Date) return value.toJSON() ?? "Invalid Date";
      if (value instanceof Error || value instanceof RegExp || /^URL/.test(value[Symbol.toStringTag])) return String(value);
    }
    if (parents.length === DEPTH_MAX || count > VALUES_MAX) return `[${type}]`;
    parents.push(value);
    const text = container(value, type, show);
    parents.pop();
    return text;
  }
  return show(root);
}

/** @type {(value: any, type: string, show: (value: unknown) => string) => string} */
function container(value, type, show) {
  if (Array.isArray(value)) return `[${listed(value, show)}]`;
  if (value instanceof Set) return `${type}(${value.size}) {${listed([...value], show)}}`;
  if (value instanceof Map) return `${type}(${value.size}) {${listed([...value], (entry) => entry.map(show).join(" => "))}}`;
  if (value instanceof Object.getPrototypeOf(Uint8Array)) return `${type}(${value.length}) [${listed([...value], show)}]`;
  const fields = listed(Object.keys(value), (name) => {
    const field = Object.getOwnPropertyDescriptor(value, name);
    return `${/^[A-Za-z_]\w*$/.test(name) ? name : quoted(name)}: ${field?.get ? "[Getter]" : show(field?.value)}`;
  });
  return type === "Object" ? `{${fields}}` : `${type} {${fields}}`;
}

/** @type {<T>(items: T[], show: (item: T) => string) => string} */
function listed(items, show) {
  const more = items.length > ITEMS_MAX ? `, ... ${items.length - ITEMS_MAX} more items` : "";
  return items.length ? ` ${items.slice(0, ITEMS_MAX).map(show).join(", ")}${more} ` : "";
}

/** @type {(text: string) => string} */
function quoted(text) {
  const json = JSON.stringify(text);
  return text.includes("'") ? json : `'${json.slice(1, -1).replaceAll('\\"', '"')}'`;
}
