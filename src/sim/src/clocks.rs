//! The clocks of one node, beside the time of its cluster.

/// The wall clock at the start of a run, milliseconds since 1970.
pub const WALL_MS: i64 = 1_700_000_000_000;

/// How a node's clocks differ from the cluster's time.
#[derive(Debug, Clone, Copy, Default)]
pub struct Clocks {
    /// How far the wall clock is ahead of [`WALL_MS`] and the time that has passed.
    pub skew_ms: i64,
    /// What the monotonic clock started from.
    pub origin_ms: u64,
}

impl Clocks {
    /// The wall clock shows the cluster's time, which a scripted test can write down.
    pub const PLAIN: Self = Self {
        skew_ms: -WALL_MS,
        origin_ms: 0,
    };
}
