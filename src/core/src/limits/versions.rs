//! The bounds of plugin versions: what a bucket remembers of them, and how much of what they merged is kept.
//!
//! Part of `limits`; changes nothing by itself.
//!
//! Invariant: the relations between bounds are checked by the compiler, at the end of the file.

use super::{EXCHANGE_RETAINED_BYTES_MAX, RETAINED_AGE_MS_MAX, RETAINED_MERGES_MAX};

/// Bindings that a bucket remembers, to go back to: a week of daily deploys.
pub const BINDINGS_REMEMBERED_MAX: usize = 8;
/// Bytes of the params in them; the row travels with every gossip that changes it.
pub const BINDINGS_REMEMBERED_BYTES_MAX: usize = 128 * 1024;
/// The most merges of a key that an operator may have kept.
pub const RETAINED_MERGES_SET_MAX: usize = 64;
/// Kept merges that are read at a time: twice the most, for those that wait to be dropped.
pub const RETAINED_MERGES_READ_MAX: usize = 2 * RETAINED_MERGES_SET_MAX;
/// The longest that an operator may have them kept: a month.
pub const RETAINED_AGE_MS_SET_MAX: u64 = 30 * 24 * 60 * 60 * 1_000;
/// Bytes of the kept merges of a key; the last one is kept whatever its size.
pub const RETAINED_BYTES_DEFAULT: usize = 4 * 1024 * 1024;
/// The most bytes that an operator may have kept of a key: what one message of an exchange carries.
pub const RETAINED_BYTES_SET_MAX: usize = EXCHANGE_RETAINED_BYTES_MAX;
/// The sweeps within one retention. An entry is read in each, and by default outlives its retention by at most an hour.
pub const MERGE_EXPIRY_STEPS: u64 = 24;
/// How often a shard with merge logs checks, in memory, whether a sweep is due. Replicas begin theirs this far apart.
pub const MERGE_EXPIRY_POLL_MS: u64 = 1_000;
/// The pause after a failed sweep, which spares a full or failing disk.
pub const MERGE_EXPIRY_RETRY_MS: u64 = 10_000;
/// Entries in one turn of a sweep. Each may cost two reads and a write, and a client waits behind them.
pub const MERGE_EXPIRY_SLICE_ITEMS: usize = 64;
/// Keys that are looked at in one step of an unmerge.
pub const UNMERGE_KEYS_MAX: usize = 64;
/// Keys of one step that are in flight at a time, on one node.
pub const UNMERGE_WINDOW: usize = 8;
/// The percentage of resolver calls that also go to a shadow, unless the operator chooses otherwise.
pub const SHADOW_PERCENT_DEFAULT: u8 = 100;
/// Questions that wait for a shadow's answer on one node; beyond it they are dropped and counted.
pub const SHADOW_WAITING_MAX: usize = 4;
/// Keys with different results that a report names.
pub const SHADOW_KEYS_MAX: usize = 100;
/// Fuel readings that a report's percentiles are taken from: the last ones.
pub const SHADOW_READINGS_MAX: usize = 1024;
/// Buckets of which a node keeps a report.
pub const SHADOW_REPORTS_MAX: usize = 64;
/// Recorded sets of siblings that one node replays through a shadow resolver.
pub const REPLAY_SETS_MAX: usize = 5_000;
/// The maximum duration of a replay: less than a request may take.
pub const REPLAY_MS_MAX: u64 = 20_000;
/// The least length of a digest's prefix that names a plugin.
pub const DIGEST_PREFIX_MIN: usize = 6;
/// How long a node may take to fetch and compile a plugin and run its samples before it counts as not staged.
pub const STAGE_TIMEOUT_MS: u64 = 30_000;
/// Uploads that one node has in progress; each holds its bytes, up to 64 MiB, and they are compiled one after the other.
pub const UPLOADS_MAX: usize = 4;
/// Versions of a script that stay although no bucket uses them: enough to compare a few edits.
pub const SCRIPT_VERSIONS_KEPT: usize = 4;
/// How long an upload waits for the other nodes: longer than the largest plugin may be compiled for.
pub const UPLOAD_STAGE_MS_MAX: u64 = 600_000;

const _: () = assert!(RETAINED_MERGES_MAX <= RETAINED_MERGES_SET_MAX);
const _: () = assert!(RETAINED_AGE_MS_MAX <= RETAINED_AGE_MS_SET_MAX);
const _: () = assert!(RETAINED_BYTES_DEFAULT <= RETAINED_BYTES_SET_MAX);
const _: () = assert!(STAGE_TIMEOUT_MS < UPLOAD_STAGE_MS_MAX);
const _: () = assert!(UNMERGE_WINDOW <= UNMERGE_KEYS_MAX);

/// The stored keys on which a change of a bucket's rules is tried, unless its caller chooses.
pub const TRIAL_KEYS_DEFAULT: u64 = 1_000;
/// How long an update or an activation tries them.
pub const TRIAL_MS_MAX: u64 = 60_000;
/// The same for a rollback that no finding can stop.
pub const ROLLBACK_TRIAL_MS_MAX: u64 = 3_000;
/// The trials that one node runs at once. Others wait.
pub const TRIALS_MAX: usize = 4;
