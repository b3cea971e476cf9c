//! The union of lines, but under `TENANT/drafts/` the last of the list is taken for the newest.
#![no_std]

use author::*;

plugin!(
    "drafts-folder",
    ("acme/labels/7", ["bug\nurgent", "bug", "design"]),
    ("globex/watchers/2", ["anna", "bert"])
);

fn resolve(key: &[u8], siblings: &[Sibling]) -> Option<String> {
    match key.split(|byte| *byte == b'/').nth(1) {
        Some(b"drafts") => Some(siblings.last()?.text()?.into()),
        _ => Some(union_of(siblings)?.join("\n")),
    }
}
