//! The last 200 of the sorted log lines; each sibling that is not UTF-8 is read as Latin-1.
#![no_std]

use author::*;

plugin!(
    "newest-log-lines",
    (
        "audit/7",
        [
            "1001 login\n1002 view",
            "1001 login\n1003 edit",
            "1004 logout"
        ]
    )
);

const KEPT: usize = 200;

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut decoded = String::new();
    for sibling in siblings {
        match sibling.text() {
            Some(text) => decoded.push_str(text),
            None => decoded.extend(sibling.bytes().iter().copied().map(char::from)),
        }
        decoded.push('\n');
    }
    let log = set_of(lines(&decoded));
    Some(log[log.len().saturating_sub(KEPT)..].join("\n"))
}
