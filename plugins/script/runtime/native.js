/**
 * The functions of engine/engine.c. Scripts do not see them.
 * @typedef {object} Native
 * @property {(text: string | ArrayBuffer, onNumber: (text: string) => number | bigint) => unknown} parse
 * @property {(value: unknown) => string} write JSON with sorted fields. Throws on what JSON cannot hold.
 * @property {<S>(value: unknown, shape: S, misfit: (value: unknown, shape: S) => unknown) => boolean} fits False also if unsure.
 * @property {(bytes: ArrayBuffer) => string} text
 * @property {(level: number, line: string) => void} log
 * @property {(file: string, source: string) => Record<string, any>} evaluate Runs a module, and returns its exports.
 * @property {<T>(work: () => T, polls?: number) => T} bounded Throws an InternalError at the script's line if `work` takes too much time or
 *   memory. A poll is 10,000 jumps and calls. The error skips every `catch` and `finally` within `work`.
 * @property {() => number} finish Runs the pending jobs, and throws the reason of an unhandled rejection. Otherwise returns LEFT_JOBS if there
 *   were any, 1 if a promise was made since the last call, or 0.
 * @property {() => number} undefinedOperands How often `undefined` has been an operand of arithmetic, or of `<` and its like.
 * @property {(bytes: ArrayBuffer) => boolean} isUtf8
 */

export const LEFT_JOBS = 2;
export const LOG_WARN = 2;

/** @type {Native} */
export const native = Reflect.get(globalThis, "native");
Reflect.deleteProperty(globalThis, "native");
