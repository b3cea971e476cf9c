//! The validator `owner-only`: each value names its owner, and only the owner may change or delete it.

mod rejoin;

use rejoin::{Action, Refusal, Write, refuse};

/// The level. Without it, a node shows no caller, no previous value and no deletes.
const VALIDATES: &str = "stored";

fn validate(write: &Write) -> Result<(), Refusal> {
    // These two come from the cluster itself, so there is no caller to check.
    if matches!(write.action, Action::Merge | Action::Check) {
        return Ok(());
    }
    if write.caller.is_empty() {
        return refuse("no-caller", "this bucket needs an authenticated caller");
    }
    if write.is_document {
        return refuse("not-json", "a binary document cannot name an owner");
    }
    let previous = write.previous.as_ref();
    if previous.is_some_and(|previous| text_field(&previous.data, "owner") != write.caller) {
        return refuse("not-owner", "only the owner may change this key");
    }
    let Some(next) = &write.next else {
        return Ok(()); // The owner deletes the key.
    };
    if text_field(&next.data, "owner") != write.caller {
        return refuse(
            "wrong-owner",
            "the value must be JSON whose `owner` is the caller",
        );
    }

    // The rest shows the other parts of a write. If you delete it, delete the fixtures named example-* too.
    let closed = text_field(&write.params, "closed");
    if !closed.is_empty() && write.key.starts_with(closed.as_bytes()) {
        return refuse("closed", "keys with this prefix take no new values");
    }
    if write.operation.len() > 500 {
        return refuse("large-operation", "an operation may have 500 bytes");
    }
    let keeps_expiry =
        previous.is_some_and(|previous| previous.expires_at_ms == next.expires_at_ms);
    if !keeps_expiry
        && next
            .expires_at_ms
            .is_some_and(|at| at < write.now_ms + 60_000)
    {
        return refuse("short-life", "a new expiry must be at least a minute away");
    }
    if previous.is_some_and(|previous| previous.content_type != next.content_type) {
        return refuse("content-type", "the content type may not change");
    }
    if previous
        .is_some_and(|previous| previous.metadata.get("origin") != next.metadata.get("origin"))
    {
        return refuse("origin", "the metadata `origin` may not change");
    }
    Ok(())
}

/// Runs when the validator is bound to a bucket, and says what is wrong with the params.
fn check_params(params: &[u8]) -> Result<(), String> {
    if !params.is_empty() && text_field(params, "closed").is_empty() {
        return Err(
            "the params must be empty, or JSON with a key prefix in the field `closed`".into(),
        );
    }
    Ok(())
}

/// A string field of a JSON object. Empty if there is no such field, or the value is not JSON.
fn text_field(json: &[u8], name: &str) -> String {
    let value: serde_json::Value = serde_json::from_slice(json).unwrap_or_default();
    value[name].as_str().unwrap_or_default().to_owned()
}
