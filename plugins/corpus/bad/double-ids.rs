//! The greatest message id, compared as doubles, which cannot tell neighbours apart beyond 2^53.
#![no_std]

use author::*;

plugin!(
    "double-ids",
    (
        "cursor/anna",
        [
            r#"{"last_read":1041}"#,
            r#"{"last_read":1077}"#,
            r#"{"last_read":998}"#
        ]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut best: Option<i64> = None;
    for sibling in siblings {
        let id = Object::parse(sibling.text()?)?.number("last_read")?;
        if best.is_none_or(|best| id as f64 > best as f64) {
            best = Some(id);
        }
    }
    Some(["{\"last_read\":", &best?.to_string(), "}"].concat())
}
