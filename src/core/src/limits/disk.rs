//! The bounds for a disk that is full, slow, or went backwards.
//!
//! The thresholds are in `storage::space`.
//!
//! Invariant: the same as in `limits`.

/// How long a node is skipped after it has last said that its disk is full.
pub const FULL_REMEMBERED_MS: u64 = 1_000;
/// A read for a client, or a sync, that takes this long makes a node sick. The request still has time for another node.
pub const SICK_AFTER_MS: u64 = 2_000;
/// A slow or failing disk counts as well again after this time without a sign of it.
pub const RECOVERED_AFTER_MS: u64 = 5_000;
/// The keys whose ordered writes a shard has left to others at one time. At the default deadline, that allows 6,500 keys a second.
pub const YIELDED_KEYS_MAX: usize = 32 * 1024;
/// A sick shard tells each shard that asks it anything at most this often.
pub const HEALTH_TOLD_MS: u64 = 250;
/// A sick peer that has not said so for this long is probed, in time to renew its report.
pub const HEALTH_PROBE_MS: u64 = 750;
/// A peer makes no progress if all exchanges with it have failed for this long.
pub const NO_PROGRESS_MS: u64 = 15_000;
/// How long an ailment is remembered that no probe renews.
pub const UNPROBED_REMEMBERED_MS: u64 = 60_000;
/// A replica that takes writes again is behind until no hint has come for this long: two of the longest pauses between offers.
pub const BEHIND_MS: u64 = 2 * super::HINT_RETRY_MS_MAX;
/// Hints crowd a disk that has fewer spare bytes than this for each of theirs. An engine takes about two bytes to store one.
pub const SPARE_PER_HINT_BYTE: u64 = 8;
/// The pause between two searches for hints that a crowded disk can do without.
pub const HINTS_SHED_AGAIN_MS: u64 = 10 * 60 * 1_000;
/// How often a disk with plenty of space is checked; also the resolution at which a stuck sync is timed.
pub const DISK_LOOK_MS: u64 = 1_000;
/// How often a nearly full disk is checked; a check costs microseconds. At 300 MB/s less than the critical mark is written
/// between two checks.
pub const DISK_LOOK_NEAR_MS: u64 = 50;
/// The interval between two lines of the log that say how much room a waiting node lacks.
pub const ROOM_TOLD_MS: u64 = 10_000;
/// How often a waiting node checks for free space.
pub const ROOM_LOOK_MS: u64 = 500;
/// The delay before a restart if the disk reported free space: a quota does not show there, and reopening is expensive.
pub const ROOM_DOUBT_MS: u64 = 10_000;
/// A sync that takes longer will not end, as a rule: the engine's own thread has died, or the disk has.
pub const SYNC_TIMEOUT_MS: u64 = 30_000;
/// The shortest that an operator may choose: a few looks, and a disk that is busy.
pub const SYNC_TIMEOUT_MS_MIN: u64 = 5_000;
/// The longest, for disks that are reached over a network and may be away for minutes.
pub const SYNC_TIMEOUT_MS_MAX: u64 = 10 * 60 * 1_000;
/// The longest `start_stall_timeout`: no working disk is silent for a day. A sync shows no progress, so the shortest is that of a sync.
pub const START_STALL_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// The most disks in a ledger. Departed disks leave it, so it has about one for each node.
pub const LEDGER_DISKS_MAX: usize = 2 * super::NODES_KNOWN_MAX;
/// The least time between two marks of a disk that takes writes. A shorter rollback may go unreported, unless it spans a proof.
pub const MARK_INTERVAL_MS_MIN: u64 = 2_000;
/// For marks that go to all nodes: with this much time for each, a node receives about ten marks a second in a cluster of any size.
pub const MARK_INTERVAL_MS_PER_NODE: u64 = 100;
/// How long a stale node waits before it sets its records aside: time to dial all nodes, and to hear of an accepted restore.
pub const SET_ASIDE_DELAY_MS: u64 = super::FIRST_CONTACT_MS;
/// The interval between two lines of the log that say what a stale node waits for.
pub const STALE_REMINDER_MS: u64 = 10_000;

const _: () =
    assert!(SYNC_TIMEOUT_MS_MIN <= SYNC_TIMEOUT_MS && SYNC_TIMEOUT_MS <= SYNC_TIMEOUT_MS_MAX);
const _: () = assert!(HEALTH_TOLD_MS < HEALTH_PROBE_MS && HEALTH_PROBE_MS < FULL_REMEMBERED_MS);
const _: () = assert!(DISK_LOOK_NEAR_MS < DISK_LOOK_MS && ROOM_LOOK_MS < ROOM_TOLD_MS);
