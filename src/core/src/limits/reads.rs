//! The bounds for reads of the disk, which run beside the shards.
//!
//! Invariant: the same as in `limits`.

/// Read jobs that a node runs at once, each on a thread. On a disk with a latency of 1 ms, that allows 64,000 reads a second.
pub const READ_JOBS_MAX: usize = 64;
/// A shard's share of them, however many shards there are.
pub const SHARD_READ_JOBS_MIN: usize = 16;
/// The reads in one job: enough to pay for the change of thread, and few enough for a batch to spread over several threads.
pub const READS_PER_JOB: usize = 16;
/// Fewer jobs run at once if, judging by the latest, a shard's jobs would return more than this.
pub const READ_JOB_BYTES: usize = 16 * 1024 * 1024;
/// Work that needs more than this at once reads the rest on the shard's thread, where each record is freed after its use.
pub const LOADED_BYTES_MAX: usize = 64 * 1024 * 1024;
/// So does work that still lacks something after this many rounds of reads.
pub const LOAD_ROUNDS_MAX: u32 = 64;
/// What was read for background work is dropped if that work does not come back for it within one or two such periods.
pub const LOADED_IDLE_MS: u64 = 5_000;
/// How long a peer's request waits for the disk before it is refused.
pub const DISK_WAIT_MS: u64 = 3_000;
/// How long an unordered put waits for the disk if another primary could coordinate it.
pub const PUT_DISK_WAIT_MS: u64 = 1_000;
/// The bytes of the messages that wait for the disk at one shard. Further ones are refused.
pub const DISK_QUEUE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A disk counts as failed while a read has been running for longer than any client waits.
pub const DISK_HUNG_MS: u64 = 10_000;
/// The most jobs among which a slow disk's scan divides its partitions.
pub const SPAN_JOBS_MAX: usize = 16;
/// The ranges that stay in memory after background work has read them: two for each of a shard's transfers.
pub const RECENT_RANGES_MAX: usize = 16;
/// Their bytes: a full slice for each transfer.
pub const RECENT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A range with fewer items only answered a question, such as whether there are any. It does not displace the others.
pub const RECENT_ITEMS_MIN: usize = 2;
