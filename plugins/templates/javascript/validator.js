// The validator `owner-only`: each value names its owner, and only the owner may change or delete it.

import { aboutExport, Refused, text, validatorExport } from "./rejoin-validator.js";

// The level. Without it, a node shows no caller, no previous value and no deletes.
const VALIDATES = "stored";

/** @param {import("./rejoin-validator.js").Write} write */
function validate(write) {
  const { action, caller, previous, next } = write;
  // These two come from the cluster itself, so there is no caller to check.
  if (action === "merge" || action === "check") return;
  if (caller === "") throw new Refused("no-caller", "this bucket needs an authenticated caller");
  if (write.isDocument) throw new Refused("not-json", "a binary document cannot name an owner");
  if (previous && textField(previous.data, "owner") !== caller) {
    throw new Refused("not-owner", "only the owner may change this key");
  }
  if (!next) return; // The owner deletes the key.
  if (textField(next.data, "owner") !== caller) {
    throw new Refused("wrong-owner", "the value must be JSON whose `owner` is the caller");
  }

  // The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
  const closed = textField(write.params, "closed");
  if (closed !== "" && text(write.key).startsWith(closed)) {
    throw new Refused("closed", "keys with this prefix take no new values");
  }
  if (write.operation.length > 500) throw new Refused("large-operation", "an operation may have 500 bytes");
  const keepsExpiry = previous?.expiresAtMs === next.expiresAtMs;
  if (!keepsExpiry && next.expiresAtMs && next.expiresAtMs < write.nowMs + 60_000) {
    throw new Refused("short-life", "a new expiry must be at least a minute away");
  }
  if (previous && previous.contentType !== next.contentType) {
    throw new Refused("content-type", "the content type may not change");
  }
  if (previous && previous.metadata.origin !== next.metadata.origin) {
    throw new Refused("origin", "the metadata `origin` may not change");
  }
}

/**
 * Runs when the validator is bound to a bucket, and says what is wrong with the params.
 * @param {Uint8Array} params
 */
function checkParams(params) {
  if (params.length === 0 || textField(params, "closed") !== "") return undefined;
  return "the params must be empty, or JSON with a key prefix in the field `closed`";
}

/**
 * A string field of a JSON object. Empty if there is no such field, or the value is not JSON.
 * @param {Uint8Array} json
 * @param {string} name
 */
function textField(json, name) {
  try {
    const field = JSON.parse(text(json))[name];
    return typeof field === "string" ? field : "";
  } catch {
    return "";
  }
}

export const about = aboutExport("owner-only", "0.1.0", VALIDATES, checkParams);
export const validator = validatorExport(validate);
