//! The bounds of change feeds.
//!
//! Invariant: the same as in `limits`.

use super::{PAGE_KEYS_MAX, VALUE_BYTES_MAX};

/// The longest that a bucket may keep the names of changed keys: a year.
pub const FEED_AGE_MS_MAX: u64 = 365 * 24 * 60 * 60 * 1_000;
/// One copy of a bucket's journals. With keys of 30 bytes that is 12 million changes, or over three hours at 1,000 a second.
pub const FEED_BYTES_DEFAULT: u64 = 1024 * 1024 * 1024;
/// Less would leave each of 256 partitions room for only a few changes.
pub const FEED_BYTES_MIN: u64 = 64 * 1024;
/// How often a shard looks for journals that have outgrown their limits. They exceed them by the writes of that time.
pub const JOURNAL_SWEEP_MS: u64 = 1_000;
/// Bytes of the objects of a page, unless its only key is larger. With the cursor, that fits gRPC's default of 4 MiB.
pub const FEED_PAGE_BYTES: usize = 2 * VALUE_BYTES_MAX;
/// Enough for 8,192 partitions with nine owners each.
pub const CURSOR_BYTES_MAX: usize = 1024 * 1024;
/// Keys of one partition in a page, so that a slow disk reads a full page on four threads.
pub const FEED_PART_KEYS_MAX: usize = 256;
/// Entries that a replica passes beyond those that were counted, because they may have arrived since.
pub const FEED_SPARE_ENTRIES: usize = 64;
/// Keys that one thread reads for a page, if they are spread over several partitions.
pub const FEED_JOB_KEYS: usize = 64;
/// No further scan of a partition begins while so many are unfinished, because the cursor holds a key for each.
pub const FEED_SCANS_MAX: usize = 4;
/// The least keys that a scan asks a partition for.
pub const FEED_SCAN_KEYS_MIN: usize = 16;
/// A waiting page asks the owners again after this time, in case their notice was lost.
pub const FEED_POLL_MS: u64 = 1_000;
/// The longest that a request waits for a change. Proxies commonly allow 60 s.
pub const FEED_WAIT_MS_MAX: u64 = 30_000;
/// Requests for changes that a node serves at once.
pub const FEED_REQUESTS_MAX: usize = 256;
/// How long a shard checks the changes of a bucket with the other owners, after a watcher has last asked for that.
pub const WATCHED_MS: u64 = 30_000;
/// Changes whose check is under way at one shard: those of 100 ms at 40,000 a second.
pub const WATCH_CHECKS_MAX: usize = 4 * 1024;

const _: () = assert!(FEED_PART_KEYS_MAX <= PAGE_KEYS_MAX);
