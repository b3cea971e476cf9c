//! The settings of background work; the defaults are in `limits`.
//!
//! Data only.
//!
//! Invariant: a shard receives its share and all its times here, and nowhere else.

use super::schedule::ShardShare;
use crate::limits::tokens::TOKENS_MAX;
use crate::limits::{
    ANTI_ENTROPY_INTERVAL_MS_DEFAULT, FALLBACK_AFTER_MS, FOREGROUND_P99_MS_DEFAULT, HINT_BYTES_MAX,
    HINT_RETRY_MS, HINT_WINDOW, HINTS_MAX, PROBE_MS, REAP_INTERVAL_MS_DEFAULT, SUSPECT_MS,
    TOMBSTONE_HORIZON_MS_DEFAULT,
};

/// Times and bounds of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RepairSettings {
    /// Which partitions are this shard's.
    pub share: ShardShare,
    /// The name of this process in write tokens; 0: it decides none.
    pub process: u64,
    /// Write tokens that are remembered.
    pub tokens_max: usize,
    /// How long a suspected peer has to show that it can be reached.
    pub suspect_ms: u64,
    /// The interval between two probes of a peer that is down.
    pub probe_ms: u64,
    /// How long a replica may be silent before a fallback is asked.
    pub fallback_after_ms: u64,
    /// How long a get waits for R replicas before it asks the others; 0: it asks all at once.
    pub hedge_after_ms: u64,
    /// How long a process waits for its first contact with a peer; 0: not at all.
    pub first_contact_ms: u64,
    /// A put is forwarded only to a primary that has answered within this time, and others are probed first. 0: to any, and no
    /// peer is doubted before it is suspected.
    pub sign_of_life_ms: u64,
    /// A write with a token leaves a doubted primary even if it has a condition or a validator.
    pub conditions_leave_silent_primary: bool,
    /// Hints that are kept.
    pub hints_max: usize,
    /// Bytes of all hints that are kept.
    pub hint_bytes_max: usize,
    /// The delay before a hint is offered to its home again.
    pub hint_retry_ms: u64,
    /// Hints that are on their way to one node at a time; the other members share it.
    pub hint_window: usize,
    /// The interval between two rounds of anti-entropy; 0: only on command.
    pub anti_entropy_interval_ms: u64,
    /// Background work backs off when the 99th percentile of requests waits longer for this node.
    pub foreground_p99_ms: u64,
    /// Records a second, of all shards together, below which it does not back off while lost copies are restored.
    pub refill_rate_min: u64,
    /// The interval between scans for collectable tombstones; 0: only on command.
    pub reap_interval_ms: u64,
    /// How long all nodes must hold only the tombstone before it is removed.
    pub tombstone_horizon_ms: u64,
}

impl Default for RepairSettings {
    fn default() -> Self {
        Self {
            share: ShardShare::ALL,
            process: 0,
            tokens_max: TOKENS_MAX,
            suspect_ms: SUSPECT_MS,
            probe_ms: PROBE_MS,
            fallback_after_ms: FALLBACK_AFTER_MS,
            hedge_after_ms: 0,
            first_contact_ms: 0,
            sign_of_life_ms: 0,
            conditions_leave_silent_primary: false,
            hints_max: HINTS_MAX,
            hint_bytes_max: HINT_BYTES_MAX,
            hint_retry_ms: HINT_RETRY_MS,
            hint_window: HINT_WINDOW,
            anti_entropy_interval_ms: ANTI_ENTROPY_INTERVAL_MS_DEFAULT,
            foreground_p99_ms: FOREGROUND_P99_MS_DEFAULT,
            refill_rate_min: 0,
            reap_interval_ms: REAP_INTERVAL_MS_DEFAULT,
            tombstone_horizon_ms: TOMBSTONE_HORIZON_MS_DEFAULT,
        }
    }
}
