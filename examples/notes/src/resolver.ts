// Downloads the bucket's Automerge resolver for the browser.

import { transpileBytes } from "@bytecodealliance/jco-transpile";
import { bytes, type Client, RefusedError } from "rejoin-client";

export const BUCKET = "notes";
/** The collection that pages follow. A real application has one for each user. */
export const NOTEBOOK = "shared";

/** Fails, and says what to run, if the cluster lacks the bucket. */
export async function requireBucket(client: Client): Promise<void> {
  try {
    await client.bucket(BUCKET, bytes).get("any");
  } catch (cause) {
    if (!(cause instanceof RefusedError && cause.reason === "NO_SUCH_BUCKET")) throw cause;
    throw new Error(`there is no bucket ${BUCKET}; run \`rejoin deploy buckets.toml\``, { cause });
  }
}

/**
 * The bucket's resolver as files for a browser, which cannot run a Wasm component by itself. jco takes the core modules
 * out of the component, and writes `plugin.js`, which passes arguments to them.
 */
export async function resolverFiles(client: Client) {
  const resolver = await client.bucket(BUCKET, bytes).resolver();
  if (!resolver) throw new Error(`the bucket ${BUCKET} has no resolver; run \`rejoin deploy buckets.toml\``);
  const { files } = await transpileBytes(resolver.wasm, { name: "plugin", instantiation: "sync" });
  return { digest: resolver.digest, files: Object.entries(files).filter(([name]) => /\.(js|wasm)$/.test(name)) };
}
