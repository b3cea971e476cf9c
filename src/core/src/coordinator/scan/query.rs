//! What the coordinator of a scan asks a node, and what the node answers.
//!
//! One query names all partitions that the node is asked for. Each of its shards answers for those that it serves.
//!
//! Invariant: a shard's answer is bounded, whatever the query says.

use crate::coordinator::replica_slot::Standing;
use crate::limits::scans::{
    SCAN_PAGE_BYTES, SCAN_ROUND_KEYS_MAX, SCAN_SHARE_BYTES_MIN, SCAN_SPARE_KEYS,
};
use crate::names::BucketName;
use crate::replica::key_span::ScanSpan;
use crate::replica::span_read::{SpanItems, SpanPart};
use crate::replica::storage::ReadLimit;
use crate::ring::partition::PartitionId;

/// Asks for the first keys of a span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanQuery {
    pub bucket: BucketName,
    pub span: ScanSpan,
    pub parts: Vec<SpanPart>,
    /// The keys that the coordinator wants from all partitions together.
    pub keys: usize,
    /// The number of partitions over which neighbouring keys are spread; 1 if the bucket has collections.
    pub spread: u16,
    /// The precedence of the placement that the sender used to find the replicas.
    pub placement_version: u64,
}

/// One shard's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanAnswer {
    pub parts: Vec<PartAnswer>,
    /// From the parts that were read.
    pub found: SpanItems,
}

/// How the coordinator may count an answer for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartAnswer {
    pub partition: PartitionId,
    pub standing: Standing,
    /// False: the node keeps no complete copy of the partition.
    pub is_read: bool,
}

impl ScanQuery {
    /// How much a shard returns for the parts: their share of the keys and of a page's bytes, and a little more.
    pub fn limit(&self) -> ReadLimit {
        let spread = usize::from(self.spread.max(1));
        let share = |whole: usize| whole.saturating_mul(self.parts.len()) / spread;
        let keys = self.keys.clamp(1, SCAN_ROUND_KEYS_MAX);
        ReadLimit {
            items: (share(keys + keys / 4) + SCAN_SPARE_KEYS).min(keys),
            bytes: share(SCAN_PAGE_BYTES).clamp(SCAN_SHARE_BYTES_MIN, SCAN_PAGE_BYTES),
        }
    }

    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        let end = self.span.end.as_ref().map_or(0, |end| end.len());
        self.span.start.len() + end + self.parts.len() * size_of::<SpanPart>()
    }
}

impl ScanAnswer {
    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        self.found.size_bytes() + self.parts.len() * size_of::<PartAnswer>()
    }
}
