// Makes the exports of a validator from the plugin's function `validate`. Holds no policy.

/**
 * @typedef {object} Write
 * @property {Uint8Array} key
 * @property {"put" | "delete" | "apply" | "merge" | "check"} action
 * @property {string} caller The client's name. Empty without authentication, and for a merge or a check.
 * @property {Value | undefined} next What a get will return after the write. Absent for a delete.
 * @property {Value | undefined} previous What a get returns now. Absent for a new key, a merge or a check.
 * @property {Uint8Array} operation The operation on a data type. Empty for the other actions.
 * @property {number} nowMs The time of the write, in milliseconds since 1970.
 * @property {boolean} isDocument Whether the values and the operation are binary documents, such as those of Yjs.
 * @property {Uint8Array} params
 */

/**
 * @typedef {object} Value
 * @property {Uint8Array} data
 * @property {string} contentType
 * @property {Record<string, string>} metadata
 * @property {number | undefined} expiresAtMs Undefined if the value never expires.
 */

/** The code is for programs, and the message for people. */
export class Refused extends Error {
  /**
   * @param {string} code
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/**
 * Throws if the bytes are not UTF-8.
 * @param {Uint8Array} [bytes]
 */
export const text = (bytes) => (bytes ? new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes) : "");

/**
 * @param {string} name
 * @param {string} version
 * @param {string} validates
 * @param {(params: Uint8Array) => string | undefined} checkParams
 */
export const aboutExport = (name, version, validates, checkParams) => ({
  describe: () => ({
    name,
    version,
    laws: { commutative: false, associative: false, idempotent: false },
    samples: [],
    extras: [{ name: "validates", value: new TextEncoder().encode(validates) }],
  }),
  /** @param {Uint8Array} params */
  checkParams(params) {
    const message = checkParams(params);
    if (message) throw message;
  },
});

/** @param {(write: Write) => void} validate */
export const validatorExport = (validate) => ({
  /**
   * @param {Uint8Array} key
   * @param {{ value: Uint8Array }} incoming
   * @param {{ name: string, value: Uint8Array }[]} list
   * @param {Uint8Array} params
   */
  validate(key, incoming, list, params) {
    const extras = Object.fromEntries(list.map(({ name, value }) => [name, value]));
    const action = /** @type {Write["action"]} */ (text(extras.action) || "put");
    try {
      const result = validate({
        key,
        action,
        caller: text(extras.caller),
        next: action === "delete" ? undefined : readValue(extras, "", incoming.value),
        previous: extras.previous && readValue(extras, "previous-", extras.previous),
        operation: extras.operation ?? new Uint8Array(),
        nowMs: Number(text(extras["now-ms"])),
        isDocument: "document" in extras,
        params,
      });
      // Otherwise `return false` or `async` would accept every write.
      if (result !== undefined) throw new Error("validate must return nothing to accept a write, or throw");
    } catch (error) {
      if (error instanceof Refused) throw { code: error.code, message: error.message };
      throw { code: "error", message: String(error) };
    }
  },
});

/**
 * @param {Record<string, Uint8Array>} extras
 * @param {string} prefix
 * @param {Uint8Array} data
 * @returns {Value}
 */
function readValue(extras, prefix, data) {
  const expiry = text(extras[`${prefix}expires-at-ms`]);
  return {
    data,
    contentType: text(extras[`${prefix}content-type`]),
    metadata: JSON.parse(text(extras[`${prefix}metadata`]) || "{}"),
    expiresAtMs: expiry ? Number(expiry) : undefined,
  };
}
