/**
 * The functions of engine/engine.c. Scripts do not see them.
 * @typedef {object} Native
 * @property {(text: string | ArrayBuffer, onNumber: (text: string) => number | bigint) => unknown} parse
 * @property {(value: unknown) => string} write JSON with sorted fields. Throws on what JSON cannot hold.
 * @property {<S>(value: unknown, shape: S, misfit: (value: unknown, shape: S) => unknown) => boolean} fits False also if unsure.
 * @property {(bytes: ArrayBuffer) => string} text
 * @property {(level: number, line: string) => void} log
 * @property {(file: string, source: string) => Record<string, any>} evaluate Runs a module, and returns its exports.
 * @property {<T>(work: () => T) => T} bounded Throws an InternalError at the script's line if `work` takes too much time or memory.
 */

/** @type {Native} */
export const native = Reflect.get(globalThis, "native");
Reflect.deleteProperty(globalThis, "native");
