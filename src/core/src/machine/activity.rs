//! Counters of a shard's activity since it started.
//!
//! Invariant: a field only grows, except for those that say `now`.

use crate::replica::counters::ReplicaCounters;

/// What a shard has done since it started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Activity {
    pub copies: ReplicaCounters,
    pub gets: u64,
    pub puts: u64,
    /// Stale replicas that were sent what they lacked after a get.
    pub read_repairs: u64,
    /// Steps of listings that were coordinated.
    pub lists: u64,
    /// Puts that were forwarded to a node that keeps the key.
    pub forwards: u64,
    /// Calls to guests.
    pub guest_calls: u64,
    /// Guests that gave no usable answer.
    pub guest_failures: u64,
    /// Warnings in the replies to puts.
    pub put_warnings: u64,
    /// Keys in which anti-entropy changed something on either side.
    pub anti_entropy_repairs: u64,
    /// Keys whose transfer to a new owner changed the receiving replica.
    pub keys_transferred: u64,
    /// Keys that a refill fetched.
    pub keys_refilled: u64,
    /// Misplaced replicas that were handed off to their owners and dropped here.
    pub strays_handed_over: u64,
    /// Background items that are admitted in a second, as of now.
    pub background_rate: u64,
    /// Fallbacks that were asked.
    pub fallbacks: u64,
    /// Hints that are kept now, for all nodes, and their bytes.
    pub hints_pending: u64,
    pub hint_bytes: u64,
    /// Hints that have reached their home.
    pub hints_delivered: u64,
    /// Keys in conflict in this node's own copies, as far as they are known.
    pub conflicts_open: u64,
    /// Keys that were not collected because a node did not attest them.
    pub reaps_refused: u64,
    /// Requests of tombstone proofs that were sent to other nodes.
    pub proof_requests: u64,
    /// Deleted and expired keys that are stored now, and for how long the oldest has been dead.
    pub dead_keys: u64,
    pub dead_key_age_ms: u64,
    /// For how long hints for some node have been pending without a break.
    pub hint_age_ms: u64,
    /// For how long the records of removed buckets have been being deleted; none if they are gone.
    pub clearing_age_ms: Option<u64>,
    /// Expired keys whose values this node replaced with a tombstone while a member was away.
    pub expired_keys_released: u64,
    /// Proofs in which this node began to watch a partition.
    pub attestations: u64,
    /// Reads and writes for clients that found their key in memory, and those that waited for the engine.
    pub cache_hits: u64,
    pub cache_misses: u64,
    /// What the cache holds now.
    pub cached_bytes: u64,
    /// Requests that wait for the disk now.
    pub disk_waiting: u64,
    /// Guarded writes that this shard has accepted, and whose outcome it does not know yet.
    pub proposals_open: u64,
    /// What the journals of change feeds take now.
    pub journal_bytes: u64,
    /// Partitions whose journals cannot be read now.
    pub journals_unreadable: u64,
    /// Partitions that a consumer had to read again, because their history was gone.
    pub feed_resets: u64,
    /// Reads for which the shard itself waited.
    pub blocking_reads: u64,
}
