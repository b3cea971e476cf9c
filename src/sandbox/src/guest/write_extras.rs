//! What a validator is told about a write besides its value (`docs/validators.md`).
//!
//! Invariant: a validator of the level `views` gets none, so its verdict depends on the value alone.

use bytes::Bytes;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::review::ReviewedWrite;

const OF_NEXT: [&str; 3] = ["expires-at-ms", "content-type", "metadata"];
const OF_PREVIOUS: [&str; 3] = [
    "previous-expires-at-ms",
    "previous-content-type",
    "previous-metadata",
];

pub(super) fn write_extras(
    write: &ReviewedWrite,
    sight: ValidatorLevel,
) -> Vec<(&'static str, Bytes)> {
    if !sight.sees_writes() {
        return Vec::new();
    }
    let mut extras = vec![
        ("caller", write.caller.as_ref().map(text)),
        ("operation", write.operation.clone()),
        (
            "previous",
            write.previous.as_ref().and_then(Version::bytes).cloned(),
        ),
        ("action", Some(write.action.name().into())),
        ("now-ms", Some(text(write.next.written_at_ms))),
        ("document", write.is_document.then(Bytes::new)),
    ];
    extras.extend(OF_NEXT.into_iter().zip(attributes(&write.next)));
    let previous = write.previous.iter().flat_map(attributes);
    extras.extend(OF_PREVIOUS.into_iter().zip(previous));
    extras
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

fn attributes(version: &Version) -> [Option<Bytes>; 3] {
    [
        version.expires_at_ms.map(text),
        (!version.content_type.is_empty()).then(|| text(&version.content_type)),
        (!version.metadata.is_empty()).then(|| text(serde_json::json!(version.metadata))),
    ]
}

fn text(value: impl ToString) -> Bytes {
    value.to_string().into()
}
