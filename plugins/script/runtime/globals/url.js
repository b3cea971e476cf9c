// `URL`, after the WHATWG URL standard.

import { percentEncode, wellFormed } from "./encoding.js";
import { unsupported } from "./errors.js";
import { parseHost } from "./host.js";
import { Opaque, owners, URLSearchParams } from "./search-params.js";

/**
 * Each part is encoded, and without its delimiter.
 * @typedef {{ scheme: string, username: string, password: string, host?: string, port: string, path: string, query?: string,
 *   fragment?: string }} Parts
 */

/** The schemes that the standard calls special, with their default ports. */
const SPECIAL = new Map(Object.entries({ http: "80", https: "443", ws: "80", wss: "443", ftp: "21", file: "" }));
const USER_RESERVED = /[^\w!$%&'()*+,.~-]/gu;
const FRAGMENT_RESERVED = /[^!-~]|["<>`]/gu;
const HOST_AND_PORT = /^(\[[^\]]*\]|[^:]*)(?::(.*))?$/s;
const PORT_MAX = 65535;

export class URL extends Opaque {
  /** @type {Parts} */
  #parts;
  /** @type {URLSearchParams | undefined} */
  #searchParams;

  /**
   * @param {unknown} input
   * @param {unknown} [base]
   */
  constructor(input, base) {
    super();
    const parts = resolve(input, base);
    if (!parts) throw Object.assign(new TypeError("Invalid URL"), { code: "ERR_INVALID_URL", input: `${input}` });
    this.#parts = parts;
  }

  /** @type {(input: unknown, base?: unknown) => boolean} */
  static canParse(input, base) {
    return Boolean(resolve(input, base));
  }

  /** @type {(input: unknown, base?: unknown) => URL | null} */
  static parse(input, base) {
    return URL.canParse(input, base) ? new URL(input, base) : null;
  }

  get href() {
    const { scheme, username, password, host, path, query, fragment } = this.#parts;
    const user = username + prefixed(":", password || undefined);
    const hostless = path.startsWith("//") ? "/." : "";
    const authority = host === undefined ? hostless : `//${user && `${user}@`}${this.host}`;
    return `${scheme}:${authority}${path}${prefixed("?", query)}${prefixed("#", fragment)}`;
  }

  set href(value) {
    Object.assign(this.#parts, new URL(value).#parts);
  }

  /** @returns {string} */
  get origin() {
    const { scheme, path } = this.#parts;
    if (scheme === "blob" && /^https?:/i.test(path)) return URL.parse(path)?.origin ?? "null";
    return SPECIAL.get(scheme) ? `${scheme}://${this.host}` : "null";
  }

  get protocol() {
    return `${this.#parts.scheme}:`;
  }

  set protocol(value) {
    const parts = this.#parts;
    const [scheme] = /^[a-z][a-z\d+.-]*(?=:|$)/.exec(cleaned(value).toLowerCase()) ?? [];
    if (!scheme || SPECIAL.has(scheme) !== SPECIAL.has(parts.scheme) || (parts.scheme === "file" && !parts.host)) return;
    if (scheme === "file" && (parts.username || parts.password || parts.port)) return;
    parts.scheme = scheme;
    parts.port = normalPort(parts.port, scheme);
  }

  get username() {
    return this.#parts.username;
  }

  set username(value) {
    if (hasServer(this.#parts)) this.#parts.username = percentEncode(wellFormed(value), USER_RESERVED);
  }

  get password() {
    return this.#parts.password;
  }

  set password(value) {
    if (hasServer(this.#parts)) this.#parts.password = percentEncode(wellFormed(value), USER_RESERVED);
  }

  get host() {
    return this.hostname + prefixed(":", this.port || undefined);
  }

  set host(value) {
    this.#setHost(value, this.#parts.scheme !== "file");
  }

  get hostname() {
    return this.#parts.host ?? "";
  }

  set hostname(value) {
    this.#setHost(value, false);
  }

  get port() {
    return this.#parts.port;
  }

  set port(value) {
    const [digits] = /^\d+|^$/.exec(cleaned(value)) ?? [];
    if (digits !== undefined && Number(digits) <= PORT_MAX && hasServer(this.#parts)) this.#parts.port = normalPort(digits, this.#parts.scheme);
  }

  get pathname() {
    return this.#parts.path;
  }

  set pathname(value) {
    if (!hasOpaquePath(this.#parts)) this.#parts.path = normalPath(cleaned(value), this.#parts);
  }

  get search() {
    return prefixed("?", this.#parts.query || undefined);
  }

  set search(value) {
    this.#parts.query = `${value}` ? normalQuery(cleaned(value).replace(/^\?/, ""), this.#parts.scheme) : undefined;
  }

  get searchParams() {
    this.#searchParams ??= new URLSearchParams();
    owners.set(this.#searchParams, this.#parts);
    return this.#searchParams;
  }

  get hash() {
    return prefixed("#", this.#parts.fragment || undefined);
  }

  set hash(value) {
    this.#parts.fragment = `${value}` ? percentEncode(cleaned(value).replace(/^#/, ""), FRAGMENT_RESERVED) : undefined;
  }

  toString() {
    return this.href;
  }

  toJSON() {
    return this.href;
  }

  get [Symbol.toStringTag]() {
    return "URL";
  }

  /** @type {(value: unknown, takesPort: boolean) => void} */
  #setHost(value, takesPort) {
    const parts = this.#parts;
    const [text = ""] = cleaned(value).split(SPECIAL.has(parts.scheme) ? /[/?#\\]/ : /[/?#]/, 1);
    const [, name = "", port] = HOST_AND_PORT.exec(text) ?? [];
    const host = normalHost(name, parts.scheme);
    if (host === undefined || hasOpaquePath(parts) || (port !== undefined && !takesPort)) return;
    if (!name && (text || parts.username || parts.password || parts.port)) return;
    parts.host = host;
    if (port) this.port = port;
  }
}

/** @type {(input: unknown, base: unknown) => Parts | undefined} */
function resolve(input, base) {
  if (base === undefined) return parse(input);
  const parts = parse(base);
  return parts && parse(input, parts);
}

/** @type {(input: unknown, base?: Parts) => Parts | undefined} */
function parse(input, base) {
  const text = cleaned(input).replace(/^[\0- ]+|(?<![\0- ])[\0- ]+$/g, "");
  const [, named, body = "", query, fragment] = /^(?:([a-zA-Z][a-zA-Z\d+.-]*):)?([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/s.exec(text) ?? [];
  const scheme = named?.toLowerCase() ?? base?.scheme;
  if (!scheme) return undefined;
  const isSpecial = SPECIAL.has(scheme);
  const from = !named || (isSpecial && scheme === base?.scheme) ? base : undefined;
  if (from && hasOpaquePath(from) && text[0] !== "#") return undefined;
  const parts = locate(isSpecial ? body.replaceAll("\\", "/") : body, scheme, from);
  if (!parts) return undefined;
  const keptQuery = body ? undefined : from?.query;
  parts.query = query === undefined ? keptQuery : normalQuery(query, scheme);
  parts.fragment = fragment && percentEncode(fragment, FRAGMENT_RESERVED);
  return parts;
}

/**
 * Reads what stands between the scheme and the query.
 * @type {(body: string, scheme: string, base?: Parts) => Parts | undefined}
 */
function locate(body, scheme, base) {
  const needsHost = Boolean(SPECIAL.get(scheme));
  if (!body.startsWith("//") && (base || !needsHost)) {
    if (base && !body) return { ...base };
    const parts = base ?? { scheme, username: "", password: "", host: scheme === "file" ? "" : undefined, port: "", path: "" };
    if (body[0] !== "/" && hasOpaquePath(parts)) return { ...parts, path: percentEncode(body, /[^ -~]/gu) };
    if (scheme === "file" && /^\/[a-z]:/i.test(parts.path)) unsupported("a URL that is relative to a drive letter");
    const folder = body[0] === "/" ? "" : parts.path.slice(0, parts.path.lastIndexOf("/") + 1);
    return { ...parts, path: normalPath(folder + body, parts) };
  }
  const [, user, server = "", path = ""] = /^(?:([^/]*)@)?([^/]*)(.*)$/s.exec(body.replace(needsHost ? /^\/*/ : "//", "")) ?? [];
  if (scheme === "file" && /^[a-z][:|]$/i.test(server)) return locate(body.slice(1), scheme);
  const [, name = "", port = ""] = HOST_AND_PORT.exec(server) ?? [];
  if (/\D/.test(port) || Number(port) > PORT_MAX) return undefined;
  const host = normalHost(name, scheme);
  const [username = "", ...password] = (user ?? "").split(":").map((part) => percentEncode(part, USER_RESERVED));
  const parts = { scheme, username, password: password.join("%3A"), host, port: normalPort(port, scheme), path };
  if (host === undefined || (!hasServer(parts) && (user !== undefined || name !== server))) return undefined;
  return { ...parts, path: normalPath(path, parts) };
}

/** @type {(name: string, scheme: string) => string | undefined} */
function normalHost(name, scheme) {
  return scheme === "file" && /^(localhost)?$/i.test(name) ? "" : parseHost(name, SPECIAL.has(scheme));
}

/** @type {(digits: string, scheme: string) => string} */
function normalPort(digits, scheme) {
  const port = digits && String(Number(digits));
  return port === SPECIAL.get(scheme) ? "" : port;
}

/** @type {(path: string, parts: Parts) => string} */
function normalPath(path, { scheme, host }) {
  if (!path && host !== undefined && !SPECIAL.has(scheme)) return "";
  const encoded = percentEncode(SPECIAL.has(scheme) ? path.replaceAll("\\", "/") : path, /[^!-~]|["#<>?`{}]/gu);
  const segments = encoded.replace(/^\//, "").split("/");
  const drive = scheme === "file" && /^[a-z][:|]$/i.test(segments[0] ?? "") ? [`${segments.shift()?.[0]}:`] : [];
  const kept = [];
  for (const [index, segment] of segments.entries()) {
    const dots = segment.replace(/%2e/gi, ".");
    if (dots === "..") kept.pop();
    if (dots !== "." && dots !== "..") kept.push(segment);
    else if (index === segments.length - 1) kept.push("");
  }
  return `/${[...drive, ...kept].join("/")}`;
}

/** @type {(query: string, scheme: string) => string} */
function normalQuery(query, scheme) {
  return percentEncode(query, SPECIAL.has(scheme) ? /[^!-~]|["#<>']/gu : /[^!-~]|["#<>]/gu);
}

/**
 * Whether the URL can have a user and a port.
 * @type {(parts: Parts) => boolean}
 */
function hasServer({ scheme, host }) {
  return Boolean(host) && scheme !== "file";
}

/**
 * As `mailto:` has.
 * @type {(parts: Parts) => boolean}
 */
function hasOpaquePath({ host, path }) {
  return host === undefined && path[0] !== "/";
}

/** @type {(value: unknown) => string} */
function cleaned(value) {
  return wellFormed(value).replace(/[\t\n\r]/g, "");
}

/** @type {(delimiter: string, part: string | undefined) => string} */
function prefixed(delimiter, part) {
  return part === undefined ? "" : delimiter + part;
}
