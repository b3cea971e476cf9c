// The host of a URL in its normal form, after the WHATWG URL standard. Each function returns undefined for an invalid one.

import { percentDecode, percentEncode } from "./encoding.js";
import { unsupported } from "./errors.js";

/** Outside these letters and emoji, a domain name needs Unicode's tables of mappings and writing directions. */
const NEEDS_TABLES = /[^!-~ß-öø-ıĵ-ľł-ňŋ-žơưșțά-ώа-џґạ-ỹぁ-ゖァ-ヺー一-龥가-힣\u2600-\u2767\u{1f300}-\u{1f64f}]/u;

/**
 * @param {string} text
 * @param {boolean} isSpecial Whether the scheme is one whose hosts are domains or addresses.
 * @returns {string | undefined}
 */
export function parseHost(text, isSpecial) {
  if (text[0] === "[") return text.endsWith("]") ? ipv6(text.slice(1, -1)) : undefined;
  if (!isSpecial) return /[\0 #/:<>?@[\\\]^|]/.test(text) ? undefined : percentEncode(text, /[^ -~]/gu);
  const domain = percentDecode(text).replaceAll("Σ", "σ").toLowerCase().normalize();
  if (!domain || /[\0- #%/:<>?@[\\\]^|\x7f-\xa0\ufffd]/.test(domain)) return undefined;
  const [unknown] = NEEDS_TABLES.exec(domain) ?? [];
  if (unknown) unsupported(`a URL with "${unknown}" in its host`);
  if (/(^|\.)(\d+|0x[\da-f]*)\.?$/.test(domain)) return ipv4(domain);
  return domain.replace(/[^.]+/g, (label) => (/[^!-~]/.test(label) ? `xn--${punycode(label)}` : label));
}

/** @type {(text: string) => string | undefined} */
function ipv4(text) {
  const parts = text.replace(/\.$/, "").split(".");
  let address = 0;
  for (const [index, part] of parts.entries()) {
    const number = /^(\d+|0x[\da-f]*)$/.test(part) ? Number(part.replace(/^0(?=\d)/, "0o").replace("x", "x0")) : NaN;
    const bound = index === parts.length - 1 ? 256 ** (4 - index) : 256;
    if (index > 3 || !(number < bound)) return undefined;
    address = address * bound + number;
  }
  return [24, 16, 8, 0].map((shift) => (address >>> shift) & 255).join(".");
}

/** @type {(text: string) => string | undefined} */
function ipv6(text) {
  const hex = text.replace(/(?<=:)(\d+)\.(\d+)\.(\d+)\.(\d+)$/, (dotted, a, b, c, d) =>
    ipv4(dotted) === dotted ? `${((a << 8) | b).toString(16)}:${((c << 8) | d).toString(16)}` : dotted,
  );
  const [head = [], tail, extra] = hex.split("::").map((half) => (half ? half.split(":") : []));
  const groups = tail ? [...head, ...Array(Math.max(8 - head.length - tail.length, 1)).fill("0"), ...tail] : head;
  if (extra || groups.length !== 8 || !groups.every((group) => /^[\da-f]{1,4}$/i.test(group))) return undefined;
  const full = groups.map((group) => Number.parseInt(group, 16).toString(16)).join(":");
  const [zeros] = (full.match(/\b0(:0)+/g) ?? []).sort((a, b) => b.length - a.length);
  return `[${zeros ? full.replace(new RegExp(`(^|:)${zeros}:?`), "::") : full}]`;
}

/**
 * The encoding of RFC 3492, with its parameters for domain names.
 * @type {(label: string) => string}
 */
function punycode(label) {
  const digit = (/** @type {number} */ value) => ((value + 10) % 36).toString(36);
  const points = Array.from(label, (character) => character.codePointAt(0) ?? 0);
  const ascii = label.replace(/[^!-~]/g, "");
  let text = ascii && `${ascii}-`;
  let placed = ascii.length;
  let next = 128;
  let bias = 72;
  let delta = 0;
  for (const inserted of new Set(points.filter((point) => point >= 128).sort((a, b) => a - b))) {
    delta += (inserted - next) * (placed + 1);
    for (const point of points) {
      if (point < inserted) delta++;
      if (point !== inserted) continue;
      let rest = delta;
      for (let position = 36; ; position += 36) {
        const threshold = Math.min(Math.max(position - bias, 1), 26);
        if (rest < threshold) break;
        text += digit(threshold + ((rest - threshold) % (36 - threshold)));
        rest = Math.floor((rest - threshold) / (36 - threshold));
      }
      text += digit(rest);
      delta = Math.floor(delta / (placed === ascii.length ? 700 : 2));
      placed++;
      delta += Math.floor(delta / placed);
      for (bias = 0; delta > 455; bias += 36) delta = Math.floor(delta / 35);
      bias += Math.floor((36 * delta) / (delta + 38));
      delta = 0;
    }
    delta++;
    next = inserted + 1;
  }
  return text;
}
