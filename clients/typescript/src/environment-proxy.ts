// Keeps a token without TLS away from the HTTP proxy that the environment names, which could read it.
//
// Concerns only the platform's `fetch` on servers. The gRPC transport always connects directly.

/** Throws if the platform's `fetch` would send requests for this URL to a proxy in plain text. */
export function checkNoProxyReadsToken(url: string): void {
  const { env, execArgv = [] }: Partial<NodeJS.Process> = globalThis.process ?? {};
  const { protocol, hostname, port } = new URL(url);
  if (!env || protocol !== "http:") return;
  const hasFlag = [...execArgv, env.NODE_OPTIONS].some((options) => options?.includes("--use-env-proxy"));
  const usesProxies = hasFlag || env.NODE_USE_ENV_PROXY === "1" || "Bun" in globalThis || "Deno" in globalThis;
  const variable = ["http_proxy", "HTTP_PROXY"].find((name) => env[name]);
  if (!usesProxies || !variable) return;
  const exempt = (env.no_proxy ?? env.NO_PROXY ?? "").toLowerCase().split(/[\s,]+/);
  const names = (entry: string, host: string) =>
    entry === host || (/^\*?\./.test(entry) && host.endsWith(entry.replace("*", "")));
  if (exempt.some((entry) => entry === "*" || names(entry, hostname) || names(entry, `${hostname}:${port || 80}`)))
    return;
  const remedy = `use https://, or add ${hostname} to no_proxy`;
  throw new TypeError(`the token would go to ${url} in plain text through the proxy in ${variable}; ${remedy}`);
}
