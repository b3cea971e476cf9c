// The validator `owner-only`: each value names its owner, and only the owner may change or delete it.

// biome-ignore-all lint/style/useImportType: AssemblyScript has no `import type`.
import { Json } from "./json";
import { Bytes, Description } from "./rejoin";
import { Action, Refusal, Write } from "./write";

export function describe(): Description {
  // The level. Without it, a node shows no caller, no previous value and no deletes.
  return new Description("owner-only", "0.1.0", 0, [], [["validates", "stored"]]);
}

/** Returns null to accept the write. */
export function validate(write: Write): Refusal | null {
  // These two come from the cluster itself, so there is no caller to check.
  if (write.action === Action.Merge || write.action === Action.Check) return null;
  if (write.caller === "") return new Refusal("no-caller", "this bucket needs an authenticated caller");
  if (write.isDocument) return new Refusal("not-json", "a binary document cannot name an owner");
  const previous = write.previous;
  if (previous && textField(previous.data, "owner") !== write.caller) {
    return new Refusal("not-owner", "only the owner may change this key");
  }
  const next = write.next;
  if (!next) return null; // The owner deletes the key.
  if (textField(next.data, "owner") !== write.caller) {
    return new Refusal("wrong-owner", "the value must be JSON whose `owner` is the caller");
  }

  // The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
  const closed = textField(write.params, "closed");
  if (closed !== "" && write.key.toString().startsWith(closed)) {
    return new Refusal("closed", "keys with this prefix take no new values");
  }
  if (write.operation.length > 500) return new Refusal("large-operation", "an operation may have 500 bytes");
  const keepsExpiry = previous !== null && previous.expiresAtMs === next.expiresAtMs;
  if (!keepsExpiry && next.expiresAtMs > 0 && next.expiresAtMs < write.nowMs + 60000) {
    return new Refusal("short-life", "a new expiry must be at least a minute away");
  }
  if (previous && previous.contentType !== next.contentType) {
    return new Refusal("content-type", "the content type may not change");
  }
  if (previous && previous.metadata.field("origin").asString() !== next.metadata.field("origin").asString()) {
    return new Refusal("origin", "the metadata `origin` may not change");
  }
  return null;
}

/** Runs when the validator is bound to a bucket, and says what is wrong with the params. */
export function checkParams(params: Bytes): string {
  if (params.length === 0 || textField(params, "closed") !== "") return "";
  return "the params must be empty, or JSON with a key prefix in the field `closed`";
}

/** A string field of a JSON object. Empty if there is no such field, or the value is not JSON. */
function textField(json: Bytes, name: string): string {
  return Json.parse(json).field(name).asString();
}
