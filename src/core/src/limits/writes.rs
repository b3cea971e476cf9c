//! The bounds of ordered writes: operations, conditional writes, and writes with a request id.
//!
//! Part of `limits`; changes nothing by itself.

/// Room for a UUID in any notation, or for an `Idempotency-Key`.
pub const REQUEST_ID_BYTES_MAX: usize = 128;
/// Receipts in one stored version. Each takes about 28 bytes in every later write of its key.
pub const RECEIPTS_MAX: usize = 32;
/// A write drops the receipts that are older than this, so that a quiet key does not carry them for ever.
pub const RECEIPT_AGE_MS_MAX: u64 = 24 * 60 * 60 * 1_000;
/// Receipts that a shard also keeps in memory, because a hot key uses up its stored ones at once. About 3 MiB.
pub const RECENT_RECEIPTS_MAX: usize = 16 * 1024;
/// Marks in one stored version. An actor whose mark is dropped is replaced by a new one, which is always safe.
pub const MARKS_MAX: usize = 8;
/// Writes, or batches of operations, that wait for their turn at one key.
pub const KEY_QUEUE_MAX: usize = 1024;
/// How long operations wait for the other replicas' states before they go on without them. Their key's queue waits too.
pub const LATEST_READ_MS: u64 = 1_000;
/// The shortest time between two checkpoints of a key, however short its bucket's retention is.
pub const CHECKPOINT_SPACING_MS_MIN: u64 = 1_000;
/// The share of a bucket's value limit that an exact key may fill. The rest is for the other side of a partition.
pub const EXACT_VALUE_PARTS: usize = 2;
/// Dots that a failed condition names; a key can have many more siblings.
pub const CONDITION_DOTS_MAX: usize = 8;
