//! The buckets of the nemesis's workloads, and what each promises.

use crate::checker::elements::Promise;

/// Read, union with what was seen, put with the context; every value stands until it was seen.
pub const SIBLINGS: &str = "siblings";
/// Resolved by a set that only grows.
pub const UNION: &str = "union";
/// Put and deleted by its only client.
pub const DELETES: &str = "deletes";
/// Read, add, put with the context: the set workload, on last-write-wins.
pub const LAST_WRITE: &str = "last-write";
/// Put without having read, on last-write-wins: the control that has to lose.
pub const BLIND: &str = "blind";
/// Counters that several clients increment and sometimes delete.
pub const COUNTS: &str = "counts";
/// The same, in an exact bucket: an increment with an unknown outcome is repeated at other nodes.
pub const EXACT: &str = "exact";
/// Counters that their only client increments and lets expire.
pub const EXPIRING: &str = "expiring";
pub const COUNTERS: [&str; 3] = [COUNTS, EXACT, EXPIRING];

/// Written by a flood, on last-write-wins; not judged.
pub const FLOOD: &str = "flood";

pub fn promise(bucket: &str) -> Promise {
    match bucket {
        SIBLINGS => Promise::Siblings,
        LAST_WRITE | BLIND => Promise::LastWrite,
        _ if COUNTERS.contains(&bucket) => Promise::Counter,
        _ => Promise::Set,
    }
}
