//! All `tags`, the most `visits`, the rest from the newest; a tie is broken by fields that a merge changes.
#![no_std]

use author::*;

plugin!(
    "unknown-of-newest",
    (
        "customer/1",
        [
            r#"{"name":"Anna","tags":["new"],"updated":1788000100,"visits":3}"#,
            r#"{"name":"Anna B.","phone":"123","tags":["vip"],"updated":1788000900,"visits":2}"#
        ]
    ),
    (
        "customer/2",
        [
            r#"{"tags":[],"updated":1788000100,"visits":0}"#,
            r#"{"tags":["eu"],"updated":1788000200,"visits":5}"#,
            r#"{"mail":"x@y.org","tags":["us"],"updated":1788000300,"visits":1}"#
        ]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let (mut tags, mut visits, mut documents) = (Vec::new(), 0, Vec::new());
    for sibling in siblings {
        let document = Object::parse(sibling.text()?)?;
        tags.extend(parse_array(document.get("tags")?)?);
        visits = visits.max(document.number("visits")?);
        documents.push((document.number("updated")?, document));
    }
    let (tags, visits) = (array_to_json(&set_of(tags)), visits.to_string());
    let (_, mut newest) = documents
        .into_iter()
        .max_by_key(|(updated, document)| (*updated, document.to_json()))?;
    newest.set("tags", &tags);
    newest.set("visits", &visits);
    Some(newest.to_json())
}
