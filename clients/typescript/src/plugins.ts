// Plugins: uploading one, finding one by its name, and downloading a bucket's resolver.
//
// Runs no plugin. `examples/local-resolver` shows how to run a downloaded resolver.

import { bytesToHex } from "@noble/hashes/utils.js";
import { createClient } from "@connectrpc/connect";
import type { Upload } from "./channel.ts";
import { Buckets } from "./gen/rejoin/v1/buckets_pb.js";
import { Plugins } from "./gen/rejoin/v1/plugins_pb.js";
import type { Nodes, RequestOptions } from "./nodes.ts";

/** A node compiles a plugin and checks its laws, which takes far longer than a request. */
export const PLUGIN_TIMEOUT_MS = 600_000;
/** The largest plugin that a node can be configured to accept. */
const PLUGIN_BYTES_MAX = 64 * 1024 * 1024;
/** Marks the warnings among the remarks on a push. */
const WARNING = "warning: ";

/** A plugin that the cluster has accepted. */
export interface Plugin {
  /** The SHA-256 of the uploaded bytes, in hexadecimal: its name everywhere. */
  digest: string;
  name: string;
  version: string;
  /** Of a resolver. 0: deterministic; 1: also independent of order; 2: lawful, so it may merge on put. */
  grade: number | undefined;
  /** Why the grade is not higher. */
  finding: string;
}

/** A bucket's resolver, and the params with which the bucket calls it. */
export interface ResolverModule {
  digest: string;
  /** As uploaded. */
  wasm: Uint8Array;
  params: Uint8Array;
}

export async function pushPlugin(nodes: Nodes, upload: Upload, options: RequestOptions): Promise<Plugin> {
  const plan = { timeoutMs: PLUGIN_TIMEOUT_MS, ...options, effect: "idempotent", kind: "push" } as const;
  return nodes.call(plan, async (channel, attempt) => {
    const { plugin, remarks } = await channel.push(upload, attempt);
    if (!plugin) throw new Error("the reply names no plugin");
    const { digest, name, version, lawCheck } = plugin;
    for (const remark of remarks) {
      if (remark.startsWith(WARNING)) console.warn(`rejoin: plugin ${name}: ${remark.slice(WARNING.length)}`);
    }
    return { digest, name, version, grade: lawCheck?.grade, finding: lawCheck?.finding ?? "" };
  });
}

export function downloadResolver(nodes: Nodes, bucket: string, options: RequestOptions) {
  const plan = { timeoutMs: PLUGIN_TIMEOUT_MS, ...options, effect: "idempotent", kind: `resolver ${bucket}` } as const;
  return nodes.call(plan, async ({ transport }, attempt): Promise<ResolverModule | undefined> => {
    const described = await createClient(Buckets, transport).describe({ bucket }, attempt);
    const binding = described.bucket?.properties?.resolver;
    if (!binding) return undefined;
    const wasm = await concatenate(
      createClient(Plugins, transport).download({ bucket, digest: binding.plugin }, attempt),
    );
    const digest = bytesToHex(new Uint8Array(await crypto.subtle.digest("SHA-256", wasm)));
    if (digest !== binding.plugin) throw new Error(`the download has the digest ${digest}, expected ${binding.plugin}`);
    return { digest, wasm, params: binding.params };
  });
}

async function concatenate(parts: AsyncIterable<{ chunk: Uint8Array }>): Promise<Uint8Array<ArrayBuffer>> {
  const chunks = [];
  let length = 0;
  for await (const { chunk } of parts) {
    chunks.push({ chunk, at: length });
    length += chunk.length;
    if (length > PLUGIN_BYTES_MAX) throw new Error(`the download exceeds ${PLUGIN_BYTES_MAX} bytes`);
  }
  const whole = new Uint8Array(length);
  for (const { chunk, at } of chunks) whole.set(chunk, at);
  return whole;
}
