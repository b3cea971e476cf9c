//! The bounds of a page of a scan.
//!
//! Invariant: the same as in `limits`.

use super::{PAGE_KEYS_MAX, VALUE_BYTES_MAX};

/// Bytes of the items of a page, unless its only item is larger. gRPC libraries take 4 MiB by default.
pub const SCAN_PAGE_BYTES: usize = 3 * VALUE_BYTES_MAX;
/// Wasm fuel after which a page ends: about a tenth of a second, and of what a plugin may use per second by default.
pub const SCAN_PAGE_FUEL: u64 = 100_000_000;
/// How a bulk read repeats a key whose failure may not recur. A plugin's budget is renewed every second.
pub const GUEST_RETRIES_MAX: usize = 6;
pub const GUEST_RETRY_PAUSE_MS: u64 = 200;
/// Keys, deleted ones included, after which a page ends. A node that holds them all reads them without a break.
pub const SCAN_EXAMINED_KEYS: usize = 8 * 1024;
/// The same in bytes, for values that have expired.
pub const SCAN_EXAMINED_BYTES: usize = 4 * SCAN_PAGE_BYTES;
/// Rounds of reads after which a page ends. Each one seeks in every partition of the range.
pub const SCAN_ROUNDS_MAX: usize = 16;
/// Keys that a shard returns in one round: the clients of other keys wait meanwhile.
pub const SCAN_ROUND_KEYS_MAX: usize = 1024;
/// Keys that a shard returns beyond its share of a round, because a hash spreads few keys unevenly.
pub const SCAN_SPARE_KEYS: usize = 8;
/// The least bytes that a shard may return in one round, however small its share.
pub const SCAN_SHARE_BYTES_MIN: usize = 64 * 1024;

const _: () = assert!(PAGE_KEYS_MAX <= SCAN_ROUND_KEYS_MAX);
