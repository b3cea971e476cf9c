//! How long the healthy disks of a cluster take, and the lasting states of a sick node.

use rand_chacha::ChaCha8Rng;
use rejoin_core::replica::disk_space::DiskSpace;

/// Longer than any test waits for a disk.
pub const FOR_EVER_MS: u64 = 100_000_000;

/// Draws a time in milliseconds.
pub type Delay = fn(&mut ChaCha8Rng) -> u64;

/// By default, reads and syncs end within the step that asks for them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Weather {
    /// Drawn twice for each read: until it sees the disk, and from then until it ends.
    pub read_ms: Option<Delay>,
    pub sync_ms: Option<Delay>,
    /// The probability that a sync fails, which ends its process.
    pub sync_failure: f64,
    /// Whether a node with [`Sickness::SyncsTake`] measures its syncs and tells its machine, as the server does.
    pub watches_syncs: bool,
}

/// A node that is up, and stays in a bad state (invariant 19).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sickness {
    Room(DiskSpace),
    /// Half of its records fail their checksums.
    Damaged,
    FailingReads,
    ReadsTake(u64),
    SyncsTake(u64),
    NarrowLinks,
}
