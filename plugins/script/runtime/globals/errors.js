// The errors of the globals that we supply.

import { native } from "../native.js";

const LEVEL_WARN = 2;

/**
 * @param {string} name
 * @returns {string}
 */
export function impurity(name) {
  return `${name} is not available, because every node must get the same result; take it from the value or the operation`;
}

/**
 * Throws where Node.js has a result and we have none. The data may be the cause, so it is no ReferenceError, which would count as a
 * fault of the script. It is logged too, because a script that catches it takes it for invalid input.
 * @param {string} what
 * @returns {never}
 */
export function unsupported(what) {
  const message = `${what} is not supported in scripts`;
  native.log(LEVEL_WARN, message);
  throw new RangeError(message);
}

/**
 * Stands in for a DOMException.
 * @param {string} name
 * @param {string} message
 * @returns {Error}
 */
export function namedError(name, message) {
  return Object.assign(new Error(message), { name });
}

/**
 * @param {string} method
 * @param {Record<string, unknown>} options
 * @param {Record<string, unknown[]>} allowed The values that each option may have.
 */
export function checkOptions(method, options, allowed) {
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined && !allowed[name]?.includes(value)) unsupported(`${method} with ${name}: ${JSON.stringify(value)}`);
  }
}
