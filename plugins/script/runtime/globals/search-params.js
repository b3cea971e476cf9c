// `URLSearchParams`, after the WHATWG URL standard.

import { percentDecode, percentEncode, wellFormed } from "./encoding.js";

/** @typedef {[string, string]} Pair */

/** @type {WeakMap<URLSearchParams, { query?: string }>} The parts of the URL that a `searchParams` belongs to. */
export const owners = new WeakMap();

/**
 * A base class for objects that have only private fields. In a script's result they would be written as `{}`; the JSON writer
 * refuses them instead, because the engine takes them for a WeakSet.
 * @type {new () => object}
 */
export const Opaque = /** @type {any} */ (
  function Opaque() {
    return Reflect.construct(WeakSet, [], new.target);
  }
);

export class URLSearchParams extends Opaque {
  /** @type {Pair[]} */
  #list;
  /** @type {string | undefined} The owner's query that the list stands for. */
  #query;

  /** @param {any} init */
  constructor(init = "") {
    super();
    if (Object(init) !== init) {
      this.#list = parse(wellFormed(init).replace(/^\?/, ""));
      return;
    }
    this.#list = [...(init[Symbol.iterator] ? init : Object.entries(init))].map((pair) => {
      const parts = typeof pair === "string" ? [] : [...pair];
      if (parts.length !== 2) throw new TypeError("URLSearchParams takes pairs of a name and a value");
      return [wellFormed(parts[0]), wellFormed(parts[1])];
    });
  }

  get #pairs() {
    const query = owners.get(this)?.query;
    if (query !== this.#query) this.#list = parse(query ?? "");
    this.#query = query;
    return this.#list;
  }

  set #pairs(pairs) {
    this.#list = pairs;
    const owner = owners.get(this);
    if (owner) owner.query = this.#query = serialize(pairs) || undefined;
  }

  get size() {
    return this.#pairs.length;
  }

  /** @type {(name: unknown, value: unknown) => void} */
  append(name, value) {
    const pairs = this.#pairs;
    pairs.push([wellFormed(name), wellFormed(value)]);
    this.#pairs = pairs;
  }

  /** @type {(name: unknown, value?: unknown) => void} */
  delete(name, value) {
    const isDeleted = matcher(name, value);
    this.#pairs = this.#pairs.filter((pair) => !isDeleted(pair));
  }

  /** @param {unknown} name */
  get(name) {
    return this.getAll(name)[0] ?? null;
  }

  /** @param {unknown} name */
  getAll(name) {
    return this.#pairs.filter(matcher(name)).map(([, value]) => value);
  }

  /** @type {(name: unknown, value?: unknown) => boolean} */
  has(name, value) {
    return this.#pairs.some(matcher(name, value));
  }

  /** @type {(name: unknown, value: unknown) => void} */
  set(name, value) {
    const index = this.#pairs.findIndex(matcher(name));
    this.delete(name);
    this.#pairs = this.#pairs.toSpliced(index < 0 ? this.size : index, 0, [wellFormed(name), wellFormed(value)]);
  }

  sort() {
    this.#pairs = this.#pairs.sort(([a], [b]) => (a < b ? -1 : Number(a > b)));
  }

  /** @type {(visit: Function, self?: unknown) => void} */
  forEach(visit, self) {
    for (const [name, value] of this) visit.call(self, value, name, this);
  }

  *entries() {
    for (let index = 0; index < this.size; index++) yield [...(this.#pairs[index] ?? [])];
  }

  *keys() {
    for (const [name] of this) yield name;
  }

  *values() {
    for (const [, value] of this) yield value;
  }

  toString() {
    return serialize(this.#pairs);
  }

  [Symbol.iterator]() {
    return this.entries();
  }

  get [Symbol.toStringTag]() {
    return "URLSearchParams";
  }
}

/** @type {(name: unknown, value?: unknown) => (pair: Pair) => boolean} */
function matcher(name, value) {
  const wanted = wellFormed(name);
  return (pair) => pair[0] === wanted && (value === undefined || pair[1] === wellFormed(value));
}

/** @type {(query: string) => Pair[]} */
function parse(query) {
  const fields = query.replaceAll("+", " ").split("&").filter(Boolean);
  return fields.map((field) => {
    const [name = ""] = field.split("=", 1);
    return [percentDecode(name), percentDecode(field.slice(name.length + 1))];
  });
}

/** @type {(pairs: Pair[]) => string} */
function serialize(pairs) {
  const fields = pairs.map((pair) => pair.map((text) => percentEncode(text, /[^\w*. -]/gu)).join("="));
  return fields.join("&").replaceAll(" ", "+");
}
