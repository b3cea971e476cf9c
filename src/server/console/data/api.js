// Requests to the HTTP API of a node: the methods of proto/rejoin/v1 as JSON, and their streams as server-sent events.
//
// Invariant: every unary request has a deadline, every failure is a `Problem`, and no reply's warnings are dropped.

const KEY_PREFIX = "rejoin-";
const TOKEN_KEY = `${KEY_PREFIX}token`;
/** A node ends an ordinary request after 5 s. */
const TIMEOUT_MS = 8_000;
/** For requests that compile, check or replay a plugin. */
export const PLUGIN_TIMEOUT_MS = 600_000;

/** The node that served the console. A proxy may have put a path before it. */
export const HOME = new URL("..", document.baseURI).href;

/** A request that failed: the node's `application/problem+json`, or the code `Unreachable`. */
export class Problem extends Error {
  constructor({ detail, code, reason, outcome, metadata }) {
    super(detail);
    Object.assign(this, { code, reason, outcome, metadata: metadata ?? {} });
  }

  get isDenial() {
    return this.code === "PermissionDenied";
  }
}

/**
 * The caller's token and drafts, kept for the life of the tab. A change of the token reloads the page, so that no data of another
 * caller remains on it. Drafts outlive a token that has expired, but not signing out.
 */
export const session = {
  onUnauthenticated: () => {},
  /** @type {(warnings: string[]) => void} Called for each change that can have warnings, even if it has none. */
  onWarnings: () => {},
  hasToken: () => sessionStorage.getItem(TOKEN_KEY) !== null,
  async signIn(token) {
    await call("Cluster/Status", {}, { token });
    sessionStorage.setItem(TOKEN_KEY, token);
    location.reload();
  },
  signOut() {
    for (const key of Object.keys(sessionStorage)) if (key.startsWith(KEY_PREFIX)) sessionStorage.removeItem(key);
    location.reload();
  },
  /** @type {(name: string, value: unknown) => void} */
  keep: (name, value) => sessionStorage.setItem(KEY_PREFIX + name, JSON.stringify(value)),
  /** @type {(name: string) => any} */
  recall: (name) => JSON.parse(sessionStorage.getItem(KEY_PREFIX + name)),
};

/** Calls a unary method, such as `Cluster/Status`. Options: `base` (another member), `signal`, `timeoutMs`, `token`. */
export function call(method, request = {}, options = {}) {
  return exchange(`v1/rpc/${method}`, JSON.stringify(request), "application/json", options);
}

/** Uploads a plugin, and returns the `PushResponse` once the nodes have checked and compiled it. */
export function upload(bytes) {
  return exchange("v1/plugins", bytes, "application/wasm", { timeoutMs: PLUGIN_TIMEOUT_MS });
}

/**
 * The same for a script, which the node packs into a plugin that is named after the file.
 *
 * @param {string} fileName
 * @param {string} source
 */
export function uploadScript(fileName, source) {
  const path = `v1/plugins?script=${encodeURIComponent(fileName)}`;
  return exchange(path, source, "text/javascript", { timeoutMs: PLUGIN_TIMEOUT_MS });
}

/** The messages of a server stream. `EventSource` is not used, because it cannot send a token. */
export async function* stream(method, request, options) {
  const headers = { "content-type": "application/json", accept: "text/event-stream" };
  try {
    const response = await post(`v1/rpc/${method}`, JSON.stringify(request), headers, options);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let pending = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const events = (pending + chunk.value).split("\n\n");
      pending = events.pop();
      for (const event of events) yield* messagesOf(event);
    }
  } catch (error) {
    throw asProblem(error);
  }
}

/** None for a comment, which only keeps the connection open. */
function messagesOf(event) {
  const lines = event.split("\n");
  const field = (name) => lines.filter((line) => line.startsWith(name)).map((line) => line.slice(name.length).trim());
  const messages = field("data:").map((data) => JSON.parse(data));
  if (field("event:").includes("error")) throw new Problem(messages[0]);
  return messages;
}

async function exchange(path, body, contentType, { signal, timeoutMs, ...options }) {
  const headers = { "content-type": contentType, ...(timeoutMs && { "rejoin-timeout": `${timeoutMs}ms` }) };
  const signals = [AbortSignal.timeout(timeoutMs ?? TIMEOUT_MS), signal].filter(Boolean);
  try {
    const response = await post(path, body, headers, { ...options, signal: AbortSignal.any(signals) });
    const reply = await response.json();
    // The reads that follow a change must not clear its warnings. An explanation shows its own, and the status is polled.
    const isQuiet = /Cluster\/(Explain|Status)$/.test(path) || (path.endsWith("Kv/Get") && !reply.warnings?.length);
    if (reply.warnings && !isQuiet) session.onWarnings(reply.warnings);
    return reply;
  } catch (error) {
    throw asProblem(error);
  }
}

async function post(path, body, headers, { base = HOME, signal, token = sessionStorage.getItem(TOKEN_KEY) }) {
  if (token) headers = { ...headers, authorization: `Bearer ${token}` };
  const response = await fetch(base + path, { method: "POST", body, headers, signal, redirect: "error" });
  if (response.ok) return response;
  const problem = new Problem(await response.json().catch(() => proxyProblem(response)));
  if (response.status === 401 && base === HOME) session.onUnauthenticated(problem);
  throw problem;
}

/** An error that is not JSON comes from a proxy. After a 5xx, the node may have received the request. */
function proxyProblem({ status }) {
  const detail = `a proxy in front of the node answered with status ${status}`;
  return status < 500 ? { detail, code: "Unknown" } : { detail, code: "Unreachable", outcome: "unknown" };
}

function asProblem(error) {
  if (error instanceof Problem) return error;
  const detail =
    error.name === "TimeoutError" ? "the node did not answer in time" : "this browser cannot reach the node";
  return new Problem({ detail, code: "Unreachable" });
}
