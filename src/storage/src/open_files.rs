//! The file descriptors that RocksDB gets for its tables, beside those that every node reserves.
//!
//! With too few, a get opens a table again for each level that it reads.
//!
//! Invariant: the node's listeners leave these alone.

use rejoin_core::limits::transport::{DESCRIPTORS_MIN, descriptors_wanted};
use rejoin_system::descriptors::raise_limit;

const TABLES_MAX: usize = 4_096;

/// Raises the limit of the process for them, as far as it may.
pub fn engine_descriptors(client_connections: usize) -> usize {
    let wanted = descriptors_wanted(client_connections);
    share(raise_limit(wanted + TABLES_MAX), wanted)
}

/// What the connections do not want, and at least a quarter of what the node can spare.
fn share(limit: usize, wanted: usize) -> usize {
    let quarter = limit.saturating_sub(DESCRIPTORS_MIN) / 4;
    limit.saturating_sub(wanted).max(quarter).min(TABLES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn low_limit_is_shared_and_leaves_enough_for_a_node() {
        let shares = [DESCRIPTORS_MIN, 1_024, 4_096, 13_000, usize::MAX].map(|it| share(it, 9_984));
        assert_eq!(shares, [0, 176, 944, 3_170, TABLES_MAX]);
    }
}
