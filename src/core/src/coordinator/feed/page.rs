//! The keys of a page with their values, and the cursor after any number of them.
//!
//! The reader makes their views, and may run out of time or room before the last.
//!
//! Invariant: the cursor passes no key that the reader has not shown.

use super::cursor::{FeedCursor, PartCursor, PartStage};
use crate::bucket::read_policy::ReadPolicy;
use crate::causality::object::Object;
use crate::coordinator::shown::ShownValues;
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedPage {
    pub(super) cursor: FeedCursor,
    pub(super) parts: Vec<PartPage>,
    /// Those of the first keys. The page ends with them.
    pub(super) values: Vec<FeedValue>,
    /// The indexes of the partitions that had something to deliver, in the order of their turns.
    pub(super) due: Vec<usize>,
    /// For each of those, where the journals ended when the page began.
    pub(super) ends: BTreeMap<usize, Vec<(NodeId, u64)>>,
    /// Too few owners of some partition have answered.
    pub lacks_quorum: bool,
    /// The policy that has made the values.
    pub reading: ReadPolicy,
    /// Partitions that will be delivered again, because their history is gone.
    pub lost_histories: u64,
}

/// What a page has of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartPage {
    pub index: usize,
    /// Before the first key.
    pub start: PartCursor,
    pub keys: Vec<(Bytes, Object)>,
    /// So many of them, from the front, come from the journals.
    pub changed: usize,
    /// The indexes of those that the scan has found, in its order.
    pub scanned: Vec<usize>,
    /// A scan has no further keys.
    pub is_last: bool,
    /// For each journal, the indexes of the keys of its next entries; none for those of other collections.
    pub passed: Vec<(NodeId, Vec<Option<usize>>)>,
}

/// What a get would show of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedValue {
    pub shown: ShownValues,
    /// The resolver's failure, if another node or a later read may not meet it.
    pub error: Option<String>,
    /// From then on, a get may show something else although no change is reported.
    pub stale_at_ms: Option<u64>,
}

/// One key of a page.
#[derive(Debug, Clone, Copy)]
pub struct FeedKey<'a> {
    pub partition: PartitionId,
    pub key: &'a Bytes,
    pub object: &'a Object,
    pub value: &'a FeedValue,
    /// False for a deleted key that only a scan has found.
    pub is_event: bool,
}

/// What a consumer gets besides the keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedProgress {
    pub cursor: FeedCursor,
    /// These partitions are delivered from their first key, beginning in this page.
    pub reset: Vec<PartitionId>,
    /// These have now been delivered up to their last.
    pub reset_done: Vec<PartitionId>,
    /// Nothing is left that the owners had journalled when the page began.
    pub is_caught_up: bool,
}

impl FeedPage {
    pub fn keys(&self) -> impl Iterator<Item = FeedKey<'_>> {
        let places = self
            .parts
            .iter()
            .flat_map(|part| (0..part.keys.len()).map(move |index| (part, index)));
        places
            .zip(&self.values)
            .map(|((part, index), value)| FeedKey {
                partition: self.cursor.partition(part.index),
                key: &part.keys[index].0,
                object: &part.keys[index].1,
                value,
                is_event: index < part.changed
                    || !value.shown.versions.is_empty()
                    || value.stale_at_ms.is_some(),
            })
    }

    /// Whether the consumer would lose nothing without it.
    pub fn is_empty(&self) -> bool {
        self.lost_histories == 0
            && self
                .parts
                .iter()
                .all(|part| part.keys.is_empty() && !part.is_last)
    }

    /// The progress after the first `shown` keys.
    pub fn finish(self, shown: usize) -> FeedProgress {
        let mut shown = shown.min(self.values.len());
        let mut progress = FeedProgress {
            cursor: self.cursor,
            reset: Vec::new(),
            reset_done: Vec::new(),
            is_caught_up: false,
        };
        let mut served = Vec::new();
        for part in self.parts {
            let taken = shown.min(part.keys.len());
            shown -= taken;
            if taken == 0 && !part.keys.is_empty() {
                continue;
            }
            let (index, is_cut) = (part.index, taken < part.keys.len());
            debug_assert!(!served.contains(&index), "a page has a partition once");
            let partition = progress.cursor.partition(index);
            let before =
                std::mem::replace(&mut progress.cursor.parts[index], part.after(taken)).stage;
            let is_following = progress.cursor.parts[index].stage == PartStage::Following;
            debug_assert!(
                progress.cursor.parts[index].stage != PartStage::Unread,
                "a partition that was served is not unread"
            );
            debug_assert!(
                !(is_cut && is_following && before != PartStage::Following),
                "a scan ends only when its last key has been shown"
            );
            progress
                .reset
                .extend((before == PartStage::Unread).then_some(partition));
            progress
                .reset_done
                .extend((is_following && before != PartStage::Following).then_some(partition));
            served.push(index);
        }
        let cursor = &mut progress.cursor;
        // The first in line has had its chance, so one that cannot be served does not hold up the others.
        if let Some(index) = self
            .due
            .iter()
            .skip(1)
            .find(|index| !served.contains(index))
        {
            cursor.turn = *index;
        }
        let has_read = |(index, ends): (&usize, &Vec<(NodeId, u64)>)| {
            let journals = &cursor.parts[*index].journals;
            ends.iter().all(|(node, end)| {
                journals
                    .get(node)
                    .is_none_or(|position| position.next >= *end)
            })
        };
        progress.is_caught_up = !self.lacks_quorum
            && cursor
                .parts
                .iter()
                .all(|part| part.stage == PartStage::Following)
            && self.ends.iter().all(has_read);
        progress
    }
}

impl PartPage {
    pub fn makes_progress(&self) -> bool {
        self.is_last
            || !self.keys.is_empty()
            || self.passed.iter().any(|(_, passed)| !passed.is_empty())
    }

    fn after(self, taken: usize) -> PartCursor {
        let mut cursor = self.start;
        for (node, passed) in self.passed {
            if let Some(position) = cursor.journals.get_mut(&node) {
                position.next += passed
                    .iter()
                    .take_while(|index| index.is_none_or(|index| index < taken))
                    .count() as u64;
            }
        }
        if self.is_last && taken == self.keys.len() {
            cursor.stage = PartStage::Following;
        } else if let PartStage::Scanning(after) = &mut cursor.stage
            && let Some(last) = self
                .scanned
                .iter()
                .take_while(|index| **index < taken)
                .last()
        {
            after.clone_from(&self.keys[*last].0);
        }
        cursor
    }
}
