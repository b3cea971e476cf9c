//! How far a consumer of a change feed has come. It holds a position at every owner, so any node can continue it.
//!
//! Invariant: each replica from which the consumer has been shown a partition's records has a position, or the partition is unread.

use crate::names::{BucketName, NodeId};
use crate::replica::change_journal::entry::JournalPosition;
use crate::replica::change_journal::topic::FeedTopic;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedCursor {
    /// The first partition of the consumer's slice.
    pub first: PartitionId,
    /// One for each partition of the slice.
    pub parts: Vec<PartCursor>,
    /// The index of the part with which the next page begins.
    pub turn: usize,
    /// Only this collection is followed. The slice is its partition.
    pub collection: Option<Bytes>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartCursor {
    pub stage: PartStage,
    pub journals: BTreeMap<NodeId, JournalPosition>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum PartStage {
    /// What the consumer has of the partition, if anything, cannot be trusted.
    #[default]
    Unread,
    /// Its keys have been delivered up to this one.
    Scanning(Bytes),
    Following,
}

impl FeedCursor {
    /// The cursor of a consumer that has nothing.
    pub fn new(partitions: Range<u16>) -> Self {
        Self {
            first: PartitionId(partitions.start),
            parts: vec![PartCursor::default(); partitions.len()],
            turn: 0,
            collection: None,
        }
    }

    pub fn of_collection(name: Bytes, partition: PartitionId) -> Self {
        Self {
            collection: Some(name),
            ..Self::new(partition.0..partition.0 + 1)
        }
    }

    /// Everything is to be delivered again.
    pub fn reset(&mut self) {
        self.parts.fill(PartCursor::default());
    }

    pub fn topic(&self, stored: &BucketName) -> FeedTopic {
        FeedTopic {
            bucket: stored.clone(),
            collection: self.collection.clone(),
        }
    }

    pub fn partitions(&self) -> Range<u16> {
        self.first.0..self.first.0 + self.parts.len() as u16
    }

    pub fn partition(&self, index: usize) -> PartitionId {
        PartitionId(self.first.0 + index as u16)
    }
}
