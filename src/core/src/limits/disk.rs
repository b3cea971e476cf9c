//! The bounds for a full disk: how often a node checks, how long peers remember its report, and how long it waits.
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

const _: () =
    assert!(SYNC_TIMEOUT_MS_MIN <= SYNC_TIMEOUT_MS && SYNC_TIMEOUT_MS <= SYNC_TIMEOUT_MS_MAX);
const _: () = assert!(DISK_LOOK_NEAR_MS < DISK_LOOK_MS && ROOM_LOOK_MS < ROOM_TOLD_MS);
