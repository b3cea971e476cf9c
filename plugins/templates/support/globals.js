// The globals of a browser that npm packages expect, for a plugin that has no clock, no randomness and no event loop.
//
// Invariant: nothing here differs between two builds or two nodes.

import { TextDecoder, TextEncoder } from "./text-encoding.js";

let randomState = 0;

/** A fixed sequence of 32-bit numbers: a counter, scrambled. */
function nextRandom() {
  randomState = (randomState + 0x9e3779b9) | 0;
  const mixed = Math.imul(randomState ^ (randomState >>> 16), 0x85ebca6b);
  return (mixed ^ (mixed >>> 13)) >>> 0;
}

const crypto = {
  /** @param {ArrayBufferView} array */
  getRandomValues(array) {
    const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
    for (let index = 0; index < bytes.length; index++) bytes[index] = nextRandom() >>> 24;
    return array;
  },
  randomUUID: () =>
    "xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx".replace(/x/g, () => (nextRandom() >>> 28).toString(16)),
};

/**
 * Copies plain data, including cycles.
 * @param {unknown} value
 * @param {Map<unknown, unknown>} copies
 * @returns {unknown}
 */
function clone(value, copies) {
  if (typeof value === "function") throw new TypeError("a function cannot be cloned");
  if (typeof value !== "object" || value === null) return value;
  if (copies.has(value)) return copies.get(value);
  if (value instanceof ArrayBuffer) return value.slice(0);
  if (value instanceof DataView) return new DataView(value.buffer.slice(0), value.byteOffset, value.byteLength);
  if (ArrayBuffer.isView(value) || value instanceof Date || value instanceof RegExp) {
    return Reflect.construct(value.constructor, [value]);
  }
  const copy = value instanceof Map ? new Map() : value instanceof Set ? new Set() : Array.isArray(value) ? [] : {};
  copies.set(value, copy);
  if (value instanceof Map && copy instanceof Map) {
    for (const [key, item] of value) copy.set(clone(key, copies), clone(item, copies));
  } else if (value instanceof Set && copy instanceof Set) {
    for (const item of value) copy.add(clone(item, copies));
  } else {
    for (const [key, item] of Object.entries(value)) {
      // An assignment would take the key `__proto__` for the prototype.
      Object.defineProperty(copy, key, { value: clone(item, copies), writable: true, enumerable: true, configurable: true });
    }
  }
  return copy;
}

const ignore = () => {};
// A plugin's instance ends with its call, so a timer never fires.
const startTimer = () => 1;

Math.random = () => nextRandom() / 2 ** 32;
Date.now = () => 0;

const globals = {
  self: globalThis,
  TextEncoder,
  TextDecoder,
  crypto,
  /** @param {unknown} value */
  structuredClone: (value) => clone(value, new Map()),
  Date: new Proxy(Date, {
    apply: (RealDate) => new RealDate(0).toString(),
    construct: (RealDate, given, target) => Reflect.construct(RealDate, given.length > 0 ? given : [0], target),
  }),
  performance: { now: () => 0, timeOrigin: 0, mark: ignore, measure: ignore },
  console: new Proxy({}, { get: (own, name) => Reflect.get(own, name) ?? ignore }),
  setTimeout: startTimer,
  setInterval: startTimer,
  clearTimeout: ignore,
  clearInterval: ignore,
};

for (const [name, value] of Object.entries(globals)) {
  Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
}
