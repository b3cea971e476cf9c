// Keys and values, which the API sends as base64, as text that a person can read and type.
//
// Invariant: different keys have different texts, and `keyOfText` undoes `textOfKey`.

/** Characters that are invisible, or that change how their neighbours are drawn. */
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function bytesOf(base64) {
  return Uint8Array.fromBase64(base64);
}

export function base64OfText(text) {
  return base64Of(encoder.encode(text));
}

/** Undefined if the bytes are not UTF-8. */
export function textOf(base64) {
  try {
    return decoder.decode(bytesOf(base64));
  } catch {
    return undefined;
  }
}

/** A key with `\xNN` for each byte that would not be seen, and `\\` for a backslash. */
export function textOfKey(base64) {
  const text = textOf(base64);
  const escaped = (text ?? atob(base64)).replaceAll("\\", "\\\\");
  if (text === undefined) return escaped.replace(/[^ -~]/g, (byte) => `\\x${hex(byte.charCodeAt(0))}`);
  return escaped.replace(HIDDEN, (hidden) => Array.from(encoder.encode(hidden), (byte) => `\\x${hex(byte)}`).join(""));
}

export function keyOfText(text) {
  const parts = text.split(/(\\\\|\\x[0-9a-fA-F]{2})/);
  const unescape = (escape) => (escape === "\\\\" ? 0x5c : parseInt(escape.slice(2), 16));
  return base64Of(parts.flatMap((part, index) => (index % 2 ? [unescape(part)] : [...encoder.encode(part)])));
}

/** Text from the cluster with its hidden characters spelled out; line breaks and tabs stay. */
export function visible(text) {
  return text.replace(HIDDEN, (hidden) =>
    "\n\t".includes(hidden) ? hidden : `\\u{${hidden.codePointAt(0).toString(16)}}`,
  );
}

export function hex(byte) {
  return byte.toString(16).padStart(2, "0");
}

function base64Of(bytes) {
  return Uint8Array.from(bytes).toBase64();
}
