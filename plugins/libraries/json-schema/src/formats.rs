//! The keyword `format` in drafts 4 to 7, where it is a rule. From 2019-09 on it is an annotation.
//!
//! Those drafts let a validator ignore a format that it does not know. They lack `uuid`, which generators write all the same.
//!
//! Invariant: in those drafts a format is either checked, or listed by [`unchecked`].

use crate::dialect;
use jsonschema::Draft;
use serde_json::Value;
use std::collections::BTreeSet;

pub const UUID: &str = "uuid";
/// The hexadecimal digits between the hyphens of a UUID.
const UUID_GROUP_LENGTHS: [usize; 5] = [8, 4, 4, 4, 12];

/// The formats that a reader of the schema would take for rules, but that accept every value.
pub fn unchecked(root: &Value) -> BTreeSet<&str> {
    let options = jsonschema::options();
    dialect::subschemas(root)
        .filter_map(|(schema, draft)| Some((schema["format"].as_str()?, draft)))
        .filter(|&(name, draft)| {
            is_rule_in(draft) && name != UUID && !options.is_known_format(draft, name)
        })
        .map(|(name, _)| name)
        .collect()
}

/// Whether validation may need [`is_uuid`]. Every put asks, so the cheaper condition comes first.
pub fn needs_uuid(root: &Value) -> bool {
    mentions_uuid(root) && dialect::subschemas(root).any(|(_, draft)| is_rule_in(draft))
}

/// The text form of RFC 4122, in either case and of any version.
pub fn is_uuid(text: &str) -> bool {
    text.split('-').map(str::len).eq(UUID_GROUP_LENGTHS)
        && text
            .bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
}

fn is_rule_in(draft: Draft) -> bool {
    draft <= Draft::Draft7
}

fn mentions_uuid(value: &Value) -> bool {
    match value {
        Value::String(text) => text == UUID,
        Value::Array(items) => items.iter().any(mentions_uuid),
        Value::Object(members) => members.values().any(mentions_uuid),
        _ => false,
    }
}
