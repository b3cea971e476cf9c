//! The keys of a page with their objects, and the cursor after any number of them.
//!
//! The reader resolves the objects, and may run out of time or room before the last.
//!
//! Invariant: the cursor passes no key that the reader has not shown.

use super::cursor::{FeedCursor, PartCursor, PartStage};
use crate::causality::object::Object;
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedPage {
    pub(super) cursor: FeedCursor,
    pub(super) parts: Vec<PartPage>,
    /// The indexes of the partitions that had something to deliver, in the order of their turns.
    pub(super) due: Vec<usize>,
    /// For each of those, where the journals ended when the page began.
    pub(super) ends: BTreeMap<usize, Vec<(NodeId, u64)>>,
    /// Too few owners of some partition have answered.
    pub lacks_quorum: bool,
    pub(super) has_lost_history: bool,
}

/// What a page has of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartPage {
    pub index: usize,
    /// Before the first key.
    pub start: PartCursor,
    pub keys: Vec<(Bytes, Object)>,
    /// A scan has no further keys.
    pub is_last: bool,
    /// For each journal, the indexes of the keys of its next entries.
    pub passed: Vec<(NodeId, Vec<usize>)>,
}

/// One key of a page.
#[derive(Debug, Clone, Copy)]
pub struct FeedKey<'a> {
    pub partition: PartitionId,
    pub key: &'a Bytes,
    pub object: &'a Object,
    /// A journal names it, so it is an event even without a value.
    pub has_changed: bool,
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
        self.parts.iter().flat_map(|part| {
            part.keys.iter().map(|(key, object)| FeedKey {
                partition: self.cursor.partition(part.index),
                key,
                object,
                has_changed: part.start.stage == PartStage::Following,
            })
        })
    }

    /// Whether the consumer would lose nothing without it.
    pub fn is_empty(&self) -> bool {
        self.parts.is_empty() && !self.has_lost_history
    }

    /// The progress after the first `shown` keys.
    pub fn finish(self, mut shown: usize) -> FeedProgress {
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
    fn after(self, taken: usize) -> PartCursor {
        let mut cursor = self.start;
        for (node, passed) in self.passed {
            if let Some(position) = cursor.journals.get_mut(&node) {
                position.next += passed.iter().take_while(|index| **index < taken).count() as u64;
            }
        }
        if self.is_last && taken == self.keys.len() {
            cursor.stage = PartStage::Following;
        } else if let (PartStage::Scanning(after), Some((last, _))) =
            (&mut cursor.stage, self.keys[..taken].last())
        {
            after.clone_from(last);
        }
        cursor
    }
}
