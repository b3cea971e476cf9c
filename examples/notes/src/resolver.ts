// Binds the shipped Automerge resolver to the bucket, and downloads the same module for the browser.

import { transpileBytes } from "@bytecodealliance/jco-transpile";
import { bytes, type Client, RefusedError } from "rejoin-client";

export const BUCKET = "notes";
/** The collection that pages follow. A real application has one for each user. */
export const NOTEBOOK = "shared";
/** A page that was offline for longer downloads its notebook again. */
const HISTORY_MS = 24 * 3_600_000;

/** Creates the bucket, with an administrator's token. Once it exists, the application's token is enough. */
export async function install(client: Client): Promise<void> {
  await client.createBucket(BUCKET, {
    resolver: "automerge-document",
    collectionSeparator: "/",
    changesMs: HISTORY_MS,
    ifAbsent: true,
  });
  // An existing bucket keeps its properties, and cannot be given a separator.
  try {
    await client.bucket(BUCKET, bytes).changes({ collection: NOTEBOOK, pageSize: 1 }).next();
  } catch (cause) {
    if (!(cause instanceof RefusedError)) throw cause;
    throw new Error(`the bucket ${BUCKET} has no collection feeds; see "Limits" in the README`, { cause });
  }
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
