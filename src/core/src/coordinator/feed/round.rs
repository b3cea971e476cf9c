//! One round of questions to the owners of some partitions. It waits for all of them, because each has a journal to be read.

use super::query::{JournalAnswer, PartQuery};
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

/// What each node is asked.
pub type Questions = BTreeMap<NodeId, Vec<PartQuery>>;

#[derive(Debug, Default)]
pub struct FeedRound {
    awaited: BTreeMap<NodeId, BTreeSet<PartitionId>>,
    /// Only those of owners with the whole partition.
    answers: BTreeMap<PartitionId, BTreeMap<NodeId, JournalAnswer>>,
    bytes: usize,
}

impl FeedRound {
    pub fn new(questions: &Questions) -> Self {
        let partitions = |parts: &Vec<PartQuery>| parts.iter().map(|part| part.partition).collect();
        Self {
            awaited: questions
                .iter()
                .map(|(node, parts)| (node.clone(), partitions(parts)))
                .collect(),
            ..Self::default()
        }
    }

    pub fn on_answer(&mut self, from: &NodeId, parts: Vec<JournalAnswer>) {
        let Some(awaited) = self.awaited.get_mut(from) else {
            return;
        };
        for part in parts {
            if awaited.remove(&part.partition) && part.head.is_some() {
                self.bytes += part.size_bytes();
                self.answers
                    .entry(part.partition)
                    .or_default()
                    .insert(from.clone(), part);
            }
        }
        if awaited.is_empty() {
            self.awaited.remove(from);
        }
    }

    pub fn on_failure(&mut self, from: &NodeId) {
        self.awaited.remove(from);
    }

    pub fn awaited(&self) -> &BTreeMap<NodeId, BTreeSet<PartitionId>> {
        &self.awaited
    }

    pub fn has_answered(&self, partition: PartitionId, node: &NodeId) -> bool {
        self.answers
            .get(&partition)
            .is_some_and(|answers| answers.contains_key(node))
    }

    pub fn take_answers(&mut self, partition: PartitionId) -> BTreeMap<NodeId, JournalAnswer> {
        self.answers.remove(&partition).unwrap_or_default()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
