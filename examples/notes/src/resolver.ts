// Puts the Automerge resolver into the cluster, and takes the same module out again for the browser.

import { readFile } from "node:fs/promises";
import { transpileBytes } from "@bytecodealliance/jco-transpile";
import { bytes, type Client } from "rejoin-client";

export const BUCKET = "notes";
const RESOLVER = new URL("../../../plugins/bin/automerge-document.wasm", import.meta.url);

/** Uploads the resolver and creates the bucket. A deployment does this once, with an administrator's token. */
export async function install(client: Client): Promise<void> {
  const { digest } = await client.pushPlugin(await readFile(RESOLVER));
  await client.createBucket(BUCKET, { resolver: digest, ifAbsent: true });
}

/**
 * The bucket's resolver as files for a browser, which cannot run a Wasm component by itself. jco takes the core modules
 * out of the component, and writes `plugin.js`, which passes arguments to them.
 */
export async function resolverFiles(client: Client) {
  const resolver = await client.bucket(BUCKET, bytes).resolver();
  if (!resolver) throw new Error(`the bucket ${BUCKET} has no resolver; remove it and start again`);
  const { files } = await transpileBytes(resolver.wasm, { name: "plugin", instantiation: "sync" });
  return { digest: resolver.digest, files: Object.entries(files).filter(([name]) => /\.(js|wasm)$/.test(name)) };
}
