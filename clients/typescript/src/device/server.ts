// The four requests of a device, over HTTP. Leaves it to the exchange what to do about a failure.
//
// Invariant: nothing is sent with another user's token, and only an answer in Rejoin's own form counts as a result or a refusal.

import { DeviceError } from "./errors.ts";
import type { Base, Edit } from "./queue.ts";
import { sleep, withTimeout } from "./time.ts";

/** The longest that a node holds a request. */
const WAIT_MS = 30_000;
/** The timeout doubles each time it passes, so that a large page gets through a slow link in the end. */
const TIMEOUT_MIN_MS = 15_000;
const TIMEOUT_MAX_MS = 240_000;
/** A request waits out a `Retry-After` up to this long. During a longer one, it fails at once. */
const SHORT_PAUSE_MS = 5_000;
const PAUSE_MAX_MS = 300_000;
/** A long queue is bound to exceed the user's rate, which should slow its exchange down and not fail it. */
const RATE_LIMITED_ATTEMPTS = 4;

export interface Address {
  url: string;
  bucket: string;
  collection: string;
  user: string;
  token?: () => string | Promise<string>;
}

/** A value or its siblings, as in a change or the answer to a get. */
interface Read {
  value?: string;
  values?: { value: string }[];
  context: string;
}

/** A collection lies in one partition, so any reset is a reset of all of it. */
export interface Page<Change = { id: string; base?: Base; error?: unknown }> {
  /** A change with neither a base nor an error is a removal. */
  changes: Change[];
  /** These two are absent if they are empty. */
  resets?: number[];
  resets_done?: number[];
  cursor: string;
  caught_up: boolean;
}

/** A key with a control character comes in Base64. */
type WireChange = Read & { key?: string; key_base64?: string; error?: unknown };
type Problem = { type?: string; reason: string; detail: string };
type Request = { method: string; headers?: Record<string, string>; body?: string; cache?: RequestCache };

export class Server {
  readonly #address: Address;
  readonly #closed: AbortSignal;
  #timeoutMs = TIMEOUT_MIN_MS;
  #pause: { until: number; error: DeviceError } | undefined;

  constructor(address: Address, closed: AbortSignal) {
    this.#address = address;
    this.#closed = closed;
  }

  /** With `waits`, it only finds out whether there are changes. */
  async changes(cursor: string | undefined, waits = false): Promise<Page> {
    const { collection } = this.#address;
    const options = waits ? { wait: `${WAIT_MS / 1000}s`, page_size: 1 } : {};
    const request = { method: "POST", body: JSON.stringify({ collection, cursor, ...options }) };
    const [response, page] = await this.#call<Page<WireChange>>("changes", request, waits ? WAIT_MS : 0);
    if (!page?.cursor || !page.changes) throw foreignAnswer(response);
    const changes = page.changes.map((change) => ({
      id: (change.key ?? decodeBase64(change.key_base64)).slice(collection.length + 1),
      base: baseFrom(change),
      error: change.error,
    }));
    return { ...page, changes };
  }

  async get(id: string): Promise<Base | undefined> {
    try {
      const request: Request = { method: "GET", headers: { Accept: "application/vnd.rejoin+json" }, cache: "no-store" };
      const [response, read] = await this.#call<Read>(this.#path(id), request);
      const base = read && baseFrom(read);
      if (!base) throw foreignAnswer(response);
      return base;
    } catch (error) {
      if ((error as DeviceError).reason !== "NO_SUCH_KEY") throw error;
    }
  }

  /** Returns the base that follows from the edit. */
  async send(id: string, edit: Edit, base: Base | undefined): Promise<{ base?: Base; warning: string | null }> {
    const { kind, to, requestId } = edit;
    const headers: Record<string, string> = kind === "create" ? {} : { "Rejoin-Context": base?.context ?? "" };
    let request: Request = { method: "DELETE", headers };
    if (to !== null) {
      const texts = edit.from ? [edit.from] : (base?.texts ?? []);
      const from = kind === "create" ? "" : `"from":${texts.length > 1 ? `[${texts.join()}]` : texts[0]},`;
      Object.assign(headers, { "Idempotency-Key": requestId, Prefer: "return=minimal" });
      request = { method: "PATCH", headers, body: `{${from}"to":${to}}` };
    }
    const [response] = await this.#call(this.#path(id), request);
    const context = response.headers.get("Rejoin-Context");
    if (!context) throw foreignAnswer(response);
    return {
      base: to === null ? undefined : { texts: [to], context },
      warning: response.headers.get("Rejoin-Warning"),
    };
  }

  /** The separator is encoded too, or the browser would resolve an id such as `..`. */
  #path(id: string): string {
    return `keys/${encodeURIComponent(`${this.#address.collection}/${id}`)}`;
  }

  async #call<T>(path: string, request: Request, waitMs = 0): Promise<[Response, T | undefined]> {
    for (let attempt = 1; ; attempt++) {
      const pauseMs = (this.#pause?.until ?? 0) - performance.now();
      if (pauseMs > SHORT_PAUSE_MS) throw this.#pause?.error;
      if (pauseMs > 0) await sleep(pauseMs, this.#closed);
      const [response, text] = await this.#fetch(path, request, waitMs);
      const { ok, status, headers } = response;
      const body = parse(text);
      if (ok || status === 300) return [response, body as T | undefined];
      const problem = body as Problem | undefined;
      const error =
        problem && problem.type === `urn:rejoin:error:${problem.reason}`
          ? new DeviceError(problem.reason, problem.detail, { status })
          : foreignAnswer(response);
      const retryAfter = headers.get("Retry-After") ?? "";
      const afterMs = Number(retryAfter) * 1000 || Date.parse(retryAfter) - Date.now();
      if (!(afterMs > 0)) throw error;
      this.#pause = { until: performance.now() + Math.min(afterMs, PAUSE_MAX_MS), error };
      if (status !== 429 || attempt === RATE_LIMITED_ATTEMPTS) throw error;
    }
  }

  async #fetch(path: string, request: Request, waitMs: number): Promise<[Response, string]> {
    const { url, bucket } = this.#address;
    const headers = { ...request.headers, Authorization: `Bearer ${await this.#token()}` };
    const timeout = AbortSignal.timeout(this.#timeoutMs + waitMs);
    const signal = AbortSignal.any([timeout, this.#closed]);
    try {
      const response = await fetch(`${url}/v1/buckets/${bucket}/${path}`, {
        ...request,
        headers,
        signal,
        redirect: "error",
      });
      const text = await response.text();
      this.#timeoutMs = Math.max(this.#timeoutMs * 0.9, TIMEOUT_MIN_MS) | 0;
      return [response, text];
    } catch (error) {
      if (timeout.aborted) this.#timeoutMs = Math.min(this.#timeoutMs * 2, TIMEOUT_MAX_MS);
      throw DeviceError.from(error, "UNREACHABLE", `no answer from ${url}, or its cors_origins lacks this site`);
    }
  }

  async #token(): Promise<string> {
    const { user, token } = this.#address;
    const development = `as:app|${user}`;
    if (!token) return development;
    try {
      const text = await withTimeout(token(), "no answer");
      const subject = text === development ? user : subjectOf(text);
      if (subject !== user) throw new DeviceError("WRONG_USER", `the token's sub is "${subject}", not "${user}"`);
      return text;
    } catch (error) {
      throw DeviceError.from(error, "NO_TOKEN", "token() has returned no JWT");
    }
  }
}

function baseFrom({ value, values, context }: Read): Base | undefined {
  const texts = value ? [value] : values?.map(({ value }) => value);
  return texts?.length && context ? { texts, context } : undefined;
}

function subjectOf(token: string): unknown {
  return JSON.parse(decodeBase64(token.split(".")[1], "base64url")).sub;
}

function decodeBase64(text = "", alphabet?: "base64url"): string {
  return new TextDecoder().decode(Uint8Array.fromBase64(text, { alphabet }));
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function foreignAnswer({ url, status }: Response): DeviceError {
  return new DeviceError("FOREIGN_ANSWER", `the answer ${status} from ${url} is not Rejoin's`, { status });
}
