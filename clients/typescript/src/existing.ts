// Checks whether a bucket that `createBucket` could not create exists, and how it differs from the one asked for.
//
// Invariant: only properties that were given are compared, and plugins only by name, because a bucket outlives versions.

import { type JsonObject, type JsonValue, toJson } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { RefusedError, RejoinError } from "./errors.js";
import { Buckets, type Properties, PropertiesSchema } from "./gen/rejoin/v1/buckets_pb.js";
import { Plugins } from "./gen/rejoin/v1/plugins_pb.js";
import type { Nodes, RequestOptions } from "./nodes.js";

const DIGEST = /^[0-9a-f]{64}$/;

/** Each as `n=3, not 2`. Throws `refusal`, the answer to the creation, unless the bucket exists. */
export async function differences(
  nodes: Nodes,
  bucket: string,
  wanted: Properties,
  refusal: RefusedError,
  options: RequestOptions,
): Promise<string[]> {
  // Only an administrator is told that the bucket exists, but any role in it may describe it.
  const isKnownToExist = refusal.reason === "BUCKET_EXISTS";
  if (!isKnownToExist && refusal.reason !== "NOT_PERMITTED") throw refusal;
  if (isKnownToExist && Object.keys(toJson(PropertiesSchema, wanted) as JsonObject).length === 0) return [];
  try {
    return await nodes.call(
      { ...options, effect: "read", kind: `compare ${bucket}` },
      async ({ transport }, attempt) => {
        const found = (await createClient(Buckets, transport).describe({ bucket }, attempt)).bucket?.properties;
        const namesPlugin = wanted.type || wanted.resolver || wanted.validator;
        const listed = namesPlugin ? (await createClient(Plugins, transport).list({}, attempt)).plugins : [];
        const names = new Map(listed.map(({ plugin }) => [plugin?.digest, plugin?.name]));
        return found ? compare(wanted, found, names) : [];
      },
    );
  } catch (error) {
    if (isKnownToExist && error instanceof RejoinError) return [];
    if (error instanceof RefusedError && error.reason === "NO_SUCH_BUCKET") {
      const message = `there is no bucket ${bucket}, and only an administrator may create it`;
      throw new RefusedError({ message, reason: refusal.reason, metadata: refusal.metadata, node: refusal.node });
    }
    throw error instanceof RefusedError ? refusal : error;
  }
}

/** `names` has the names of plugins by their digests. */
export function compare(
  wanted: Properties,
  found: Properties,
  names: ReadonlyMap<string | undefined, string | undefined>,
): string[] {
  const nameOf = (reference: JsonValue = "") => names.get(String(reference)) ?? String(reference).replace(/@.*/, "");
  const differing: string[] = [];
  const stored = new Map(fieldsOf(toJson(PropertiesSchema, found)));
  for (let [path, asked] of fieldsOf(toJson(PropertiesSchema, wanted))) {
    let actual = stored.get(path);
    if (path === "type" || path.endsWith(".plugin")) {
      [asked, actual] = [nameOf(asked), nameOf(actual)];
      // A node may not know a new plugin yet, and a digest says nothing about the name.
      const isUnknown = DIGEST.test(asked) || DIGEST.test(actual);
      if (actual && (isUnknown || (path === "type" && asked === nameOf(found.resolver?.plugin)))) continue;
    }
    const isSame = actual === undefined ? !asked : asked === actual;
    if (!isSame) differing.push(`${path}=${JSON.stringify(actual ?? null)}, not ${JSON.stringify(asked)}`);
  }
  return differing;
}

/** The path and the value of each field that is set. */
function fieldsOf(value: JsonValue, path = ""): [string, JsonValue][] {
  if (typeof value !== "object" || value === null) return [[path, value]];
  return Object.entries(value).flatMap(([name, field]) => fieldsOf(field, path ? `${path}.${name}` : name));
}
