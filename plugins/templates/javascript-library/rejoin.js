// Makes the exports of a resolver from four functions on a library's values.

/**
 * @typedef {object} Library
 * @property {string} name
 * @property {string} version
 * @property {{ fuel?: number, memory_bytes?: number }} [limits] What a call on a small value needs, if the defaults are too low.
 * @property {(value: Uint8Array) => unknown} parse Throws if no client could have written the value.
 * @property {(values: Uint8Array[]) => Uint8Array} merge
 * @property {(value: Uint8Array) => Uint8Array | string} fingerprint Equal for two values exactly if they mean the same.
 * @property {Edit} edit
 */

/**
 * Makes one edit as the client `actor`, and returns what it would put. Returns nothing if there is no such edit.
 * @callback Edit
 * @param {Uint8Array | undefined} state
 * @param {number} actor
 * @param {"add" | "remove" | "replace"} kind
 * @param {number} seed
 * @returns {Uint8Array | undefined}
 */

/** @param {string} text */
const bytes = (text) => new TextEncoder().encode(text);

/** @param {Library} library */
export function wrap(library) {
  /** @param {number} actor */
  const firstEdit = (actor) => {
    const value = library.edit(undefined, actor, "add", actor);
    return value ? [{ value, contentType: "", metadata: [], writtenAtMs: 0, extras: [] }] : [];
  };

  const about = {
    describe: () => ({
      name: library.name,
      version: library.version,
      laws: { commutative: true, associative: true, idempotent: true },
      samples: [{ key: bytes("key"), siblings: [1, 2, 3].flatMap(firstEdit), params: bytes("") }],
      extras: library.limits ? [{ name: "limits", value: bytes(JSON.stringify(library.limits)) }] : [],
    }),
    /** @param {Uint8Array} params */
    checkParams(params) {
      if (params.length !== 0) throw `${library.name} takes no params; bind the bucket with empty params`;
    },
  };

  const resolver = {
    /** @type {(key: Uint8Array, siblings: { value: Uint8Array }[]) => object} */
    resolve(_key, siblings) {
      try {
        return { tag: "merged", val: library.merge(siblings.map((sibling) => sibling.value)) };
      } catch (error) {
        return { tag: "keep-siblings", val: String(error) };
      }
    },
  };

  const equality = {
    /** @type {(key: Uint8Array, value: Uint8Array) => Uint8Array} */
    fingerprint(_key, value) {
      const fingerprint = library.fingerprint(value);
      return typeof fingerprint === "string" ? bytes(fingerprint) : fingerprint;
    },
  };

  const editor = {
    /** @type {(key: Uint8Array, value: Uint8Array) => void} */
    parse(_key, value) {
      try {
        library.parse(value);
      } catch (error) {
        // What is thrown is the error of `result<_, string>`.
        throw String(error);
      }
    },
    /** @type {(key: Uint8Array, state: Uint8Array | null, actor: number, kind: Parameters<Edit>[2], seed: number) => Uint8Array | null} */
    edit: (_key, state, actor, kind, seed) => library.edit(state ?? undefined, actor, kind, seed) ?? null,
  };

  return { about, resolver, equality, editor };
}
