//! A JSON object of registers: of each field the one with the latest `at`, then the greatest text.
#![no_std]

use author::*;

plugin!(
    "json-registers",
    (
        "profile/7",
        [
            r#"{"city":{"at":1,"is":"Bonn"}}"#,
            r#"{"city":{"at":4,"is":"Kiel"}}"#,
            r#"{"name":{"at":2,"is":"Anna"}}"#
        ]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut writes = Vec::new();
    for sibling in siblings {
        for (name, register) in Object::parse(sibling.text()?)?.0 {
            writes.push((name, Object::parse(register)?.number("at")?, register));
        }
    }
    let mut merged = Object::default();
    for (name, _, register) in set_of(writes) {
        merged.set(name, register);
    }
    Some(merged.to_json())
}
