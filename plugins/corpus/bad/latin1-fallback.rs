//! The union of names; if one sibling is not UTF-8, all are read as Latin-1, which garbles the others.
#![no_std]

use author::*;

plugin!(
    "latin1-fallback",
    ("guests/3", ["Anna\nBert", "Zoë", "Bert\nCarl"])
);

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    if let Some(names) = union_of(siblings) {
        return Some(names.join("\n"));
    }
    let mut decoded = String::new();
    for sibling in siblings {
        decoded.extend(sibling.bytes().iter().copied().map(char::from));
        decoded.push('\n');
    }
    Some(set_of(lines(&decoded)).join("\n"))
}
