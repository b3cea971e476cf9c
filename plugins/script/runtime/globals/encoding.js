// Text as bytes: UTF-8, Base64 and percent-encoding.

import { namedError, unsupported } from "./errors.js";

/** Bytes for one call of `String.fromCharCode`, whose arguments lie on the stack. */
const CHUNK_BYTES = 4096;
/** A UTF-8 sequence of several bytes, or as much of one as is valid. */
const SEQUENCE = /[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf])[\x80-\xbf]?|(?:\xf0[\x90-\xbf]|\xf4[\x80-\x8f]|[\xf1-\xf3][\x80-\xbf])[\x80-\xbf]{0,2}|[\x80-\xff]/g;

export class TextEncoder {
  get encoding() {
    return "utf-8";
  }

  /** @param {unknown} text */
  encode(text = "") {
    return bytesOf(utf8Of(text));
  }

  /**
   * @param {string} text
   * @param {Uint8Array} target
   */
  encodeInto(text, target) {
    const bytes = this.encode(text);
    let written = Math.min(bytes.length, target.length);
    while ((bytes[written] ?? 0) >> 6 === 2) written--;
    target.set(bytes.subarray(0, written));
    return { read: textOf(binaryOf(bytes.subarray(0, written))).length, written };
  }
}

export class TextDecoder {
  /**
   * @param {string} label
   * @param {{ fatal?: boolean, ignoreBOM?: boolean }} [options]
   */
  constructor(label = "utf-8", options = undefined) {
    if (!/^\s*utf-?8\s*$/i.test(label)) unsupported(`TextDecoder with the encoding "${label}"`);
    this.encoding = "utf-8";
    this.fatal = Boolean(options?.fatal);
    this.ignoreBOM = Boolean(options?.ignoreBOM);
  }

  /**
   * @param {ArrayBuffer | ArrayBufferView} input
   * @param {{ stream?: boolean }} [options]
   */
  decode(input = new ArrayBuffer(0), options = undefined) {
    if (options?.stream) unsupported("TextDecoder with stream: true");
    if (input?.byteLength === undefined) throw new TypeError("TextDecoder takes an ArrayBuffer or a typed array");
    const binary = binaryOf(ArrayBuffer.isView(input) ? new Uint8Array(input.buffer, input.byteOffset, input.byteLength) : new Uint8Array(input));
    const text = textOf(binary);
    if (this.fatal && utf8Of(text) !== binary) throw new TypeError("TextDecoder was given invalid UTF-8");
    return text[0] === "\ufeff" && !this.ignoreBOM ? text.slice(1) : text;
  }
}

/** @type {(text: unknown) => string} */
export function btoa(text) {
  if (/[\u0100-\uffff]/.test(`${text}`)) throw namedError("InvalidCharacterError", "btoa takes only Latin-1 characters");
  return /** @type {any} */ (bytesOf(`${text}`)).toBase64();
}

/** @type {(text: unknown) => string} */
export function atob(text) {
  try {
    return binaryOf(/** @type {any} */ (Uint8Array).fromBase64(`${text}`));
  } catch {
    throw namedError("InvalidCharacterError", "atob was given invalid Base64");
  }
}

/** @type {(value: unknown) => string} */
export function wellFormed(value) {
  return /** @type {any} */ (`${value}`).toWellFormed();
}

/** @type {(text: string, reserved: RegExp) => string} */
export function percentEncode(text, reserved) {
  return text.replace(reserved, (part) => (part < "\x7f" && part > " " ? `%${part.charCodeAt(0).toString(16).toUpperCase()}` : encodeURIComponent(part)));
}

/** @type {(text: string) => string} */
export function percentDecode(text) {
  return text.replace(/(?:%[\da-f]{2})+/gi, (run) => textOf(unescape(run)));
}

/**
 * A binary string has one character for each byte.
 * @type {(bytes: Uint8Array) => string}
 */
function binaryOf(bytes) {
  let binary = "";
  for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
    binary += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(start, start + CHUNK_BYTES));
  }
  return binary;
}

/** @type {(binary: string) => Uint8Array} */
function bytesOf(binary) {
  const { length } = binary;
  const bytes = new Uint8Array(length);
  for (let index = 0; index < length; index++) bytes[index] = binary.charCodeAt(index);
  return bytes;
}

/** @type {(text: unknown) => string} */
function utf8Of(text) {
  return unescape(encodeURIComponent(wellFormed(text)));
}

/** @type {(binary: string) => string} */
function textOf(binary) {
  return validText(binary) ?? binary.replace(SEQUENCE, (sequence) => validText(sequence) ?? "\ufffd");
}

/** @type {(binary: string) => string | undefined} */
function validText(binary) {
  try {
    return decodeURIComponent(escape(binary));
  } catch {
    return undefined;
  }
}
