//! Profiles laid over each other by `rev`; a field that the newer lacks is inherited and then looks new.
#![no_std]

use author::*;

plugin!(
    "overlaid-revisions",
    (
        "profile/7",
        [
            r#"{"city":"Bonn","name":"Anna","rev":1}"#,
            r#"{"city":"Kiel","name":"Anna","rev":2}"#,
            r#"{"city":"Ulm","name":"Anna B.","rev":3}"#
        ]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut revisions = Vec::new();
    for sibling in siblings {
        let profile = Object::parse(sibling.text()?)?;
        revisions.push((profile.number("rev")?, profile.0));
    }
    let mut merged = Object::default();
    for (_, members) in set_of(revisions) {
        for (name, value) in members {
            merged.set(name, value);
        }
    }
    Some(merged.to_json())
}
