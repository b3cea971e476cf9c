//! What the coordinator of a change feed asks an owner, and what the owner answers.
//!
//! One query names all partitions that the node is asked for. Each of its shards answers for those that it serves.

use crate::replica::change_journal::entry::{JournalMark, JournalPosition};
use crate::replica::change_journal::read::{PartAsk, PartItems};
use crate::replica::change_journal::topic::FeedTopic;
use crate::ring::partition::PartitionId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedQuery {
    pub topic: FeedTopic,
    pub parts: Vec<PartQuery>,
    /// The precedence of the placement that the sender used to find the replicas.
    pub placement_version: u64,
    /// The sender wants to be told of the topic's next change.
    pub listens: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartQuery {
    pub partition: PartitionId,
    /// None if the consumer does not follow this journal yet.
    pub position: Option<JournalPosition>,
    /// None asks only for the end of the journal.
    pub ask: Option<PartAsk>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalAnswer {
    pub partition: PartitionId,
    /// The end of the journal, after all reads. None: the node is no owner with the whole partition, and the rest means nothing.
    pub head: Option<JournalMark>,
    /// None: the journal does not continue the position.
    pub found: Option<PartItems>,
}

impl FeedQuery {
    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        let keys = |part: &PartQuery| match &part.ask {
            Some(PartAsk::Objects { keys, .. }) => keys.iter().map(|key| key.len() + 2).sum(),
            Some(PartAsk::Keys { after, .. }) => after.len(),
            _ => 0,
        };
        self.parts.iter().map(|part| 32 + keys(part)).sum()
    }
}

impl JournalAnswer {
    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        32 + self.found.as_ref().map_or(0, PartItems::size_bytes)
    }
}
