//! The first `date,user` row of each user; it trusts an unstable sort, which keeps order only in short lists.
#![no_std]

use author::*;

plugin!(
    "unstable-sort",
    (
        "first-visit/shop",
        [
            "2026-08-01,bert\n2026-08-02,anna",
            "2026-08-03,bert",
            "2026-07-30,anna\n2026-08-04,carl"
        ]
    )
);

fn user(row: &str) -> &str {
    row.split_once(',').map_or(row, |(_, user)| user)
}

fn resolve(_key: &[u8], siblings: &[Sibling]) -> Option<String> {
    let mut rows = union_of(siblings)?;
    rows.sort_unstable_by_key(|row| user(row));
    rows.dedup_by_key(|row| user(row));
    Some(rows.join("\n"))
}
