//! One partition's way through a page: the ends of its journals, then keys, then their objects.
//!
//! A scan reads the journals too, in the first round. Otherwise a busy partition would outrun its history before its scan has ended.
//!
//! Invariant: a partition one of whose followed journals is lost becomes unread. That owner may have shown the consumer something
//! that no other has, or may be the only one to have journalled a delete.

use super::cursor::{PartCursor, PartStage};
use super::page::PartPage;
use super::query::{JournalAnswer, PartQuery};
use super::round::Questions;
use super::selection;
use crate::bucket::Properties;
use crate::coordinator::scope::ReplicaScope;
use crate::limits::feeds::{FEED_PART_KEYS_MAX, FEED_SPARE_ENTRIES};
use crate::names::NodeId;
use crate::replica::change_journal::entry::{JournalMark, JournalPosition};
use crate::replica::change_journal::read::{NamedKey, PartAsk, PartItems};
use crate::replica::storage::ReadLimit;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Room for records that have grown since they were journalled, beyond as much again.
const SPARE_BYTES: usize = 4 * 1024;

pub type Answers = BTreeMap<NodeId, JournalAnswer>;

/// Why a partition has nothing for this page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartSetback {
    NoQuorum,
    HistoryGone,
}

#[derive(Debug)]
pub struct FeedPart {
    pub index: usize,
    partition: PartitionId,
    /// With a position at each owner that takes part.
    start: PartCursor,
    /// The owners that take part, and where their journals ended.
    heads: BTreeMap<NodeId, JournalMark>,
    /// The entries that may be passed.
    entries: usize,
    pub keys: Vec<NamedKey>,
    /// These two as in `PartPage`.
    changed: usize,
    scanned: Vec<usize>,
    pub is_last: bool,
}

impl FeedPart {
    /// Brings a cursor up to date with the owners and their journals.
    ///
    /// A reset, and a new journal, are used only from the next page on. A consumer may apply this one and fail to save its cursor.
    pub fn begin(
        index: usize,
        partition: PartitionId,
        cursor: &mut PartCursor,
        scope: &ReplicaScope,
        properties: &Properties,
        answers: &Answers,
    ) -> Result<Self, PartSetback> {
        if !scope.is_read_quorum(properties, |node| answers.contains_key(node)) {
            return Err(PartSetback::NoQuorum);
        }
        let mut heads: BTreeMap<NodeId, JournalMark> = answers
            .iter()
            .filter_map(|(node, answer)| Some((node.clone(), answer.head?)))
            .collect();
        let is_new = |node: &NodeId, _: &mut JournalMark| !cursor.journals.contains_key(node);
        let at_head = |(node, head): (NodeId, JournalMark)| (node, JournalPosition::at(head));
        let start = if cursor.stage == PartStage::Unread {
            PartCursor {
                stage: PartStage::Scanning(Bytes::new()),
                journals: heads.clone().into_iter().map(at_head).collect(),
            }
        } else {
            let new = Vec::from_iter(heads.extract_if(.., is_new).map(at_head));
            let has_left = |node: &NodeId| {
                !scope.primaries().any(|owner| owner == node) && !scope.list.pending.contains(node)
            };
            // A new journal counts from its end on, so the followed ones must hold what was acknowledged before.
            let are_enough = scope.is_read_quorum(properties, |node| heads.contains_key(node));
            if cursor.journals.keys().any(has_left)
                || answers.values().any(|answer| answer.found.is_none())
                || !are_enough
            {
                return Err(PartSetback::HistoryGone);
            }
            for (node, position) in &mut cursor.journals {
                if let Some(found) = answers.get(node).and_then(|answer| answer.found.as_ref()) {
                    *position = position.skipping(found.skipped, heads[node]);
                }
            }
            cursor.journals.extend(new);
            cursor.clone()
        };
        let lists = answers.values().filter_map(|answer| answer.found.clone());
        let keys = selection::of_journals(lists.collect());
        Ok(Self {
            index,
            partition,
            start,
            heads,
            entries: 0,
            changed: keys.len(),
            scanned: Vec::new(),
            keys,
            is_last: false,
        })
    }

    pub fn is_scan(&self) -> bool {
        self.start.stage != PartStage::Following
    }

    pub fn ends(&self) -> Vec<(NodeId, u64)> {
        self.heads
            .iter()
            .map(|(node, head)| (node.clone(), head.end))
            .collect()
    }

    /// The most entries that any journal has left.
    pub fn backlog(&self) -> usize {
        self.heads
            .keys()
            .map(|node| self.backlog_at(node))
            .max()
            .unwrap_or(0)
    }

    fn backlog_at(&self, node: &NodeId) -> usize {
        self.heads[node]
            .end
            .saturating_sub(self.start.journals[node].next) as usize
    }

    pub fn ask_for_keys(&mut self, limit: ReadLimit, questions: &mut Questions) {
        if let PartStage::Scanning(after) = &self.start.stage {
            self.entries = self.backlog().min(FEED_PART_KEYS_MAX);
            let after = after.clone();
            self.ask(&PartAsk::Keys { after, limit }, questions);
        } else {
            self.entries = limit.items + FEED_SPARE_ENTRIES;
            self.ask(&PartAsk::Entries(limit.items), questions);
        }
    }

    pub fn on_keys(&mut self, answers: Answers, is_quorum: bool) -> Result<(), PartSetback> {
        // The entries' reply does not wait for the disk, and shows no record.
        let is_scan = self.is_scan();
        let lists = self
            .accept(answers, is_quorum, is_scan)?
            .into_iter()
            .map(|(_, found)| found)
            .collect();
        if !is_scan {
            self.keys = selection::of_journals(lists);
            self.changed = self.keys.len();
            return Ok(());
        }
        let (stored, is_last) = selection::of_scans(lists);
        self.is_last = is_last;
        for named in stored {
            let known = self.keys[..self.changed]
                .iter()
                .position(|it| it.key == named.key);
            self.scanned.push(known.unwrap_or(self.keys.len()));
            self.keys.extend(known.is_none().then_some(named));
        }
        Ok(())
    }

    /// Entries of other collections are passed in that round too, because it waits for the disk.
    pub fn needs_objects(&self) -> bool {
        !self.keys.is_empty() || (self.entries > 0 && self.changed == 0)
    }

    pub fn ask_for_objects(&self, is_leading: bool, questions: &mut Questions) {
        let bytes: usize = self.keys.iter().map(|named| named.record_bytes).sum();
        let limit = ReadLimit {
            items: self.entries,
            bytes: bytes.saturating_mul(2).saturating_add(SPARE_BYTES),
        };
        if self.needs_objects() {
            let keys = self.keys.iter().map(|named| named.key.clone()).collect();
            self.ask(
                &PartAsk::Objects {
                    keys,
                    limit,
                    is_leading,
                },
                questions,
            );
        }
    }

    pub fn on_objects(
        mut self,
        answers: Answers,
        is_quorum: bool,
    ) -> Result<PartPage, PartSetback> {
        let found = if self.needs_objects() {
            self.accept(answers, is_quorum, true)?
        } else {
            Vec::new()
        };
        let count = found
            .iter()
            .map(|(_, found)| found.objects.len())
            .min()
            .unwrap_or(0);
        let mut page = PartPage {
            index: self.index,
            start: self.start,
            is_last: self.is_last && count >= self.keys.len(),
            keys: self
                .keys
                .into_iter()
                .take(count)
                .map(|named| (named.key, Default::default()))
                .collect(),
            changed: self.changed,
            scanned: self.scanned,
            passed: Vec::new(),
        };
        for (node, found) in found {
            for ((_, synced), object) in page.keys.iter_mut().zip(found.objects) {
                synced.sync(object);
            }
            page.passed.push((node, found.passed));
        }
        Ok(page)
    }

    fn ask(&self, ask: &PartAsk, questions: &mut Questions) {
        for node in self.heads.keys() {
            let query = PartQuery {
                partition: self.partition,
                position: Some(self.start.journals[node]),
                ask: Some(ask.clone()),
            };
            questions.entry(node.clone()).or_default().push(query);
        }
    }

    /// Owners that have not answered take no further part.
    fn accept(
        &mut self,
        answers: Answers,
        is_quorum: bool,
        shows_records: bool,
    ) -> Result<Vec<(NodeId, PartItems)>, PartSetback> {
        if !is_quorum {
            return Err(PartSetback::NoQuorum);
        }
        self.heads.retain(|node, _| answers.contains_key(node));
        let mut found = Vec::new();
        for (node, answer) in answers {
            if let (Some(position), Some(head)) = (
                self.start.journals.get_mut(&node),
                answer.head.filter(|_| shows_records),
            ) {
                position.seen = head;
            }
            found.push((node, answer.found.ok_or(PartSetback::HistoryGone)?));
        }
        Ok(found)
    }
}
