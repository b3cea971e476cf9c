// TextEncoder and TextDecoder for UTF-8, which QuickJS lacks.
//
// The work is left to the engine's own functions for URIs, which cost far less fuel than a loop over the bytes. They
// take and give "binary strings", which have one character for each byte.

const TAIL = "[\\x80-\\xbf]";
const THREE_BYTE_START = `\\xe0[\\xa0-\\xbf]|\\xed[\\x80-\\x9f]|[\\xe1-\\xec\\xee\\xef]${TAIL}`;
const FOUR_BYTE_START = `\\xf0[\\x90-\\xbf]|\\xf4[\\x80-\\x8f]|[\\xf1-\\xf3]${TAIL}`;
const COMPLETE = `[\\xc2-\\xdf]${TAIL}|(?:${THREE_BYTE_START})${TAIL}|(?:${FOUR_BYTE_START})${TAIL}{2}`;
const INCOMPLETE = `${THREE_BYTE_START}|(?:${FOUR_BYTE_START})${TAIL}?|[\\xc2-\\xf4]`;
const NOT_ASCII = new RegExp(`(${COMPLETE})|${INCOMPLETE}|[\\x80-\\xff]`, "g");
const INCOMPLETE_END = new RegExp(`(?:${INCOMPLETE})$`);
const LONE_SURROGATE = /\p{Surrogate}/gu;
// The engine limits the number of a call's arguments.
const CHUNK_BYTES = 4096;

/** @param {string} binary */
const fromUtf8 = (binary) => decodeURIComponent(escape(binary));

/** @param {ArrayBufferLike | ArrayBufferView} input */
function binaryString(input) {
  const bytes = ArrayBuffer.isView(input)
    ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength)
    : new Uint8Array(input);
  let binary = "";
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    binary += Reflect.apply(String.fromCharCode, null, bytes.subarray(start, start + CHUNK_BYTES));
  }
  return binary;
}

export class TextEncoder {
  encoding = "utf-8";

  encode(text = "") {
    const binary = unescape(encodeURIComponent(String(text).replace(LONE_SURROGATE, "\ufffd")));
    const bytes = new Uint8Array(binary.length);
    for (let index = 0; index < binary.length; index++) bytes[index] = binary.charCodeAt(index);
    return bytes;
  }

  /**
   * @param {string} text
   * @param {Uint8Array} destination
   */
  encodeInto(text, destination) {
    const bytes = this.encode(text);
    let written = Math.min(bytes.length, destination.length);
    // Only whole characters are written.
    while ((bytes[written] & 0xc0) === 0x80) written--;
    const fitting = bytes.subarray(0, written);
    destination.set(fitting);
    return { read: written === bytes.length ? text.length : fromUtf8(binaryString(fitting)).length, written };
  }
}

export class TextDecoder {
  encoding = "utf-8";
  #incomplete = "";
  #isAtStart = true;

  constructor(label = "utf-8", { fatal = false, ignoreBOM = false } = {}) {
    if (!/^\s*utf-?8\s*$/i.test(label)) throw new RangeError(`a plugin decodes only UTF-8, not ${label}`);
    this.fatal = fatal;
    this.ignoreBOM = ignoreBOM;
  }

  /** @param {ArrayBufferLike | ArrayBufferView} input */
  decode(input = new Uint8Array(), { stream = false } = {}) {
    const binary = this.#incomplete + binaryString(input);
    const dropsBom = this.#isAtStart && !this.ignoreBOM;
    this.#incomplete = (stream && INCOMPLETE_END.exec(binary.slice(-3))?.[0]) || "";
    const complete = binary.slice(0, binary.length - this.#incomplete.length);
    this.#isAtStart = !stream || (this.#isAtStart && complete === "");
    const text = this.#decodeWhole(complete);
    return dropsBom && text.startsWith("\ufeff") ? text.slice(1) : text;
  }

  /** @param {string} binary */
  #decodeWhole(binary) {
    try {
      return fromUtf8(binary);
    } catch {
      if (this.fatal) throw new TypeError("the bytes are not valid UTF-8");
      return binary.replace(NOT_ASCII, (_, character) => (character ? fromUtf8(character) : "\ufffd"));
    }
  }
}
