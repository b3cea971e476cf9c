// The entry point for browsers, and for other platforms that have `fetch`: gRPC-Web and the HTTP API.

import { Client } from "./client.ts";
import { checkNoProxyReadsToken } from "./environment-proxy.ts";
import { GrpcWebChannel } from "./grpc-web.ts";
import { CLUSTER } from "./known-options.ts";
import type { ClusterOptions } from "./nodes.ts";
import { checkOptions, type Known } from "./unknown-options.ts";

export * from "./api.ts";

export interface ConnectOptions extends ClusterOptions {
  /** Replaces the platform's `fetch`. */
  fetch?: typeof fetch;
}

const CONNECT = { ...CLUSTER, fetch: true } satisfies Known<ConnectOptions>;

/** Connects to the first node that answers. The page's origin must be among the nodes' `cors_origins`. */
export async function connect(options: ConnectOptions): Promise<Client> {
  checkOptions("connect", options, CONNECT);
  return Client.connect(options, (url) => {
    if (options.token !== undefined && !options.fetch) checkNoProxyReadsToken(url);
    return new GrpcWebChannel(url, options);
  });
}
