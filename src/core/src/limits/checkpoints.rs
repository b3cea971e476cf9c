//! Limits of the checkpoints from which a shard starts without reading its records.

/// A checkpoint is replaced once its deltas are this many times its size. So checkpoints add a quarter to the bytes of the
/// deltas, and a start reads five times their size.
pub const DELTAS_PER_CHECKPOINT: usize = 4;
/// Deltas that any checkpoint may have: about 250, which is 4 MiB for the default number of partitions.
pub const DELTA_BYTES_MIN: usize = 16 * 1024;
/// How far deltas may exceed their budget before the checkpoint is given up. The next turn replaces it, so one step's writes suffice.
pub const DELTA_EXCESS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How often a shard looks for partitions that have been counted or have new trees, and retries after a refused write.
pub const CHECKPOINT_POLL_MS: u64 = 1_000;
/// How often outdated checkpoints are replaced, however few their deltas: at most 3 MB for ten million records. A delta, and
/// the key in it, lasts at most twice as long.
pub const CHECKPOINT_REVIEW_MS: u64 = 10 * 60 * 1_000;
