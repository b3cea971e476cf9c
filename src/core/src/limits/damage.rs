//! Limits of the repair of damaged records.

/// Damaged keys that a shard remembers, and as many that it has queued: about 2 MiB with the longest keys. It fetches one key per
/// round trip, so wider damage is left to anti-entropy, which moves batches.
pub const DAMAGED_KEYS_MAX: usize = 1024;
/// How long a shard waits for the other owners' copies of a damaged record. Anti-entropy moves a record that takes longer.
pub const DAMAGE_FETCH_MS: u64 = 2_000;
/// The pause before owners that gave no answer are asked again. It keeps retries to about 200 reads a second for each shard.
pub const DAMAGE_RETRY_MS: u64 = 5_000;
