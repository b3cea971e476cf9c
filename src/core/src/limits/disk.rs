//! The bounds for a disk that is full, slow, or went backwards.
//!
//! The thresholds are in `storage::space`.
//!
//! Invariant: the same as in `limits`.

/// How long a node that said that its disk is full is skipped; then one put asks it again, so that it is back soon.
pub const FULL_REMEMBERED_MS: u64 = 1_000;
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
const _: () = assert!(DISK_LOOK_NEAR_MS < DISK_LOOK_MS && ROOM_LOOK_MS < ROOM_TOLD_MS);
