//! The union of JSON arrays, item by item as spelled; `null` is an empty array.
#![no_std]

use author::*;

plugin!(
    "json-array-union",
    (
        "topics/anna",
        [r#"["news", "sport"]"#, "null", r#"["news",{"id":7}]"#]
    )
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut items = Vec::new();
    for sibling in siblings {
        match sibling.text()?.trim_ascii() {
            "null" => {}
            array => items.extend(parse_array(array)?),
        }
    }
    Some(array_to_json(&set_of(items)))
}
