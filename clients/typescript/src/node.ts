// The entry point for Node: gRPC over HTTP/2.

import { Client } from "./client.ts";
import { GrpcChannel, type TlsOptions } from "./grpc.ts";
import { CLUSTER } from "./known-options.ts";
import type { ClusterOptions } from "./nodes.ts";
import { checkOptions, type Known } from "./unknown-options.ts";

export * from "./api.ts";
export type { TlsOptions };

export interface ConnectOptions extends ClusterOptions {
  /** For `https://` nodes. Without `ca`, Node's own authorities are trusted. */
  tls?: TlsOptions;
  /** Lets concurrent requests to a node share a stream, which takes less CPU. Default: true. */
  pipelining?: boolean;
}

const CONNECT = { ...CLUSTER, tls: true, pipelining: true } satisfies Known<ConnectOptions>;

/** Connects to the first node that answers, and learns the other members from it. */
export async function connect(options: ConnectOptions): Promise<Client> {
  checkOptions("connect", options, CONNECT);
  return Client.connect({ ...options, zone: options.zone ?? process.env.REJOIN_ZONE }, (url, origin) => {
    if (options.tls && !url.startsWith("https:"))
      throw new TypeError(`\`tls\` is set but ${url} is plain text; use https://`);
    return new GrpcChannel(url, options, origin);
  });
}
