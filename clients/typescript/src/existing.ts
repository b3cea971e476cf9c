// Checks whether a bucket that `createBucket` could not create exists, and how it differs from the one asked for.
//
// Invariant: only properties that were given are compared, and a comparison that cannot be made is an error.

import { type JsonObject, type JsonValue, toJson } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { RefusedError } from "./errors.ts";
import { Buckets, type Properties, PropertiesSchema } from "./gen/rejoin/v1/buckets_pb.js";
import { Plugins, type PluginStatus } from "./gen/rejoin/v1/plugins_pb.js";
import type { Nodes, RequestOptions } from "./nodes.ts";

/** The shortest start of a digest that nodes accept. */
const DIGEST_PREFIX_MIN = 6;

export interface Difference {
  /** Such as `n=3, not 2`. */
  text: string;
  /** The bucket lacks a rule or a guarantee that was asked for. */
  isEssential: boolean;
}

/** Throws `refusal`, the answer to the creation, unless the bucket exists. */
export async function differences(
  nodes: Nodes,
  bucket: string,
  wanted: Properties,
  refusal: RefusedError,
  options: RequestOptions,
): Promise<Difference[]> {
  // Only an administrator is told that the bucket exists, but any role in it may describe it.
  let isKnownToExist = refusal.reason === "BUCKET_EXISTS";
  if (!isKnownToExist && refusal.reason !== "NOT_PERMITTED") throw refusal;
  if (isKnownToExist && Object.keys(toJson(PropertiesSchema, wanted) as JsonObject).length === 0) return [];
  try {
    return await nodes.call(
      { ...options, effect: "read", kind: `compare ${bucket}` },
      async ({ transport }, attempt) => {
        const found = (await createClient(Buckets, transport).describe({ bucket }, attempt)).bucket?.properties;
        isKnownToExist = true;
        const namesPlugin = wanted.type || wanted.resolver || wanted.validator;
        const listed = namesPlugin ? (await createClient(Plugins, transport).list({}, attempt)).plugins : [];
        return found ? compare(wanted, found, listed) : [];
      },
    );
  } catch (error) {
    if (isKnownToExist) throw error;
    if (error instanceof RefusedError && error.reason === "NO_SUCH_BUCKET") {
      const message = `there is no bucket ${bucket}, and only an administrator may create it`;
      throw new RefusedError({ message, reason: refusal.reason, metadata: refusal.metadata, node: refusal.node });
    }
    throw error instanceof RefusedError ? refusal : error;
  }
}

/** `plugins` says which version a name means. */
export function compare(wanted: Properties, found: Properties, plugins: PluginStatus[]): Difference[] {
  const differing: Difference[] = [];
  const stored = new Map(fieldsOf(toJson(PropertiesSchema, found)));
  for (let [path, asked] of fieldsOf(toJson(PropertiesSchema, wanted))) {
    let actual = stored.get(path);
    let isEssential = (path === "exact" || path === "edits") && asked === true;
    if (path === "type" && found.type) {
      const bound = found.resolver?.plugin ?? "";
      if (isMeant(wanted.type, bound, plugins) ?? nameOf(wanted.type) === found.type) continue;
      [actual, asked] = labels(bound, wanted.type, plugins, found.type);
      isEssential = nameOf(actual) !== nameOf(asked);
    } else if (path === "type" || path.endsWith(".plugin")) {
      const bound = String(actual ?? "");
      if (isMeant(String(asked), bound, plugins)) continue;
      [actual, asked] = labels(bound, String(asked), plugins);
      isEssential = path === "type" || nameOf(actual) !== nameOf(asked);
    } else if (actual === undefined ? !asked || asked === "0" : asked === actual) continue;
    differing.push({ text: `${path}=${JSON.stringify(actual ?? null)}, not ${JSON.stringify(asked)}`, isEssential });
  }
  return differing;
}

/** Whether a name or digest means the bound plugin; `undefined` if that is a built-in one under another name. */
function isMeant(wanted: string, bound: string, plugins: PluginStatus[]): boolean | undefined {
  if (wanted.length >= DIGEST_PREFIX_MIN && bound.startsWith(wanted)) return true;
  const status = plugins.find(({ plugin }) => plugin?.digest === bound);
  if (status?.references.includes(wanted)) return true;
  // A bucket keeps its version of a built-in plugin when the nodes are upgraded.
  if (status?.plugin?.version.endsWith("+shipped")) return nameOf(wanted) === status.plugin.name || undefined;
  return false;
}

/** The names of two plugins, with their versions if the names are the same. */
function labels(bound: string, wanted: string, plugins: PluginStatus[], boundName?: string): [string, string] {
  const find = (reference: string) =>
    plugins.find(({ plugin, references }) => plugin?.digest === reference || references.includes(reference))?.plugin;
  const [old, asked] = [find(bound), find(wanted)];
  if (!old || old.name !== asked?.name) return [boundName ?? old?.name ?? bound, asked?.name ?? wanted];
  return [`${old.name}@${old.version}`, `${asked.name}@${asked.version}`];
}

function nameOf(reference: string): string {
  return reference.replace(/@.*/, "");
}

/** The path and the value of each field that is set. */
function fieldsOf(value: JsonValue, path = ""): [string, JsonValue][] {
  if (typeof value !== "object" || value === null) return [[path, value]];
  return Object.entries(value).flatMap(([name, field]) => fieldsOf(field, path ? `${path}.${name}` : name));
}
