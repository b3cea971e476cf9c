//! The bounds of change feeds.
//!
//! Invariant: the same as in `limits`.

use super::{DEADLINE_MAX_MS, PAGE_KEYS_MAX, VALUE_BYTES_MAX};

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
/// Entries that an owner examines at a time for those of one collection.
pub const FEED_FILTER_ENTRIES: usize = 2 * 1024;
/// The longest that a request waits for a change. Proxies commonly allow 60 s.
pub const FEED_WAIT_MS_MAX: u64 = 30_000;
/// How long an owner keeps a listener: for its wait, and until the next request renews it.
pub const FEED_LISTEN_MS: u64 = FEED_WAIT_MS_MAX + DEADLINE_MAX_MS;
/// The listeners of one shard: over 150,000, or 3,500 new collections a second.
pub const FEED_LISTENERS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Requests for changes that a node serves at once, by default and at most.
pub const FEED_REQUESTS_DEFAULT: usize = 10_000;
pub const FEED_REQUESTS_MAX: usize = 100_000;
/// Those of them that read a page at a time. If a page takes 100 ms between zones, that allows 2,500 a second.
pub const FEED_READS_MAX: usize = 256;
/// How long a shard checks the changes of a bucket with the other owners, after a watcher has last asked for that.
pub const WATCHED_MS: u64 = 30_000;
/// Changes whose check is under way at one shard: those of 100 ms at 40,000 a second.
pub const WATCH_CHECKS_MAX: usize = 4 * 1024;
/// Keys of one shard that watchers are to hear of again, once enough owners have them. For further ones they get a resync.
pub const WATCH_LATE_KEYS_MAX: usize = 8 * 1024;
/// The owners are asked about so many of these at a time, and so often: about all within eight seconds.
pub const WATCH_RECHECKS_MAX: usize = 256;
pub const WATCH_RECHECK_MS: u64 = 250;

const _: () = assert!(FEED_PART_KEYS_MAX <= PAGE_KEYS_MAX);
