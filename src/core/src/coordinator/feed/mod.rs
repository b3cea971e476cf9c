//! One page of a change feed (`docs/design.md#change-feeds`).
//!
//! Not in the paper. It asks all owners where their journals end. Then, for some partitions at a time, it asks for keys and for the
//! objects of those keys, which `showing` resolves. Nothing is kept between two pages, and no record is written.
//!
//! Invariant: a page ends by its deadline with what it has, and a partition without a quorum holds up no other.

pub mod cursor;
pub mod page;
mod part;
pub mod query;
pub mod round;
mod selection;
pub mod showing;
pub mod wake;

use super::quorum::WaitRound;
use super::scope::ReplicaScope;
use crate::bucket::Properties;
use crate::bucket::read_policy::ReadPolicy;
use crate::limits::feeds::{
    FEED_PAGE_BYTES, FEED_PART_KEYS_MAX, FEED_SCAN_KEYS_MIN, FEED_SCANS_MAX,
};
use crate::names::{BucketName, Millis, NodeId, Now};
use crate::replica::change_journal::read::PartAsk;
use crate::replica::change_journal::topic::FeedTopic;
use crate::replica::storage::ReadLimit;
use crate::ring::partition::PartitionId;
use cursor::{FeedCursor, PartCursor, PartStage};
use page::FeedPage;
use part::{FeedPart, PartSetback};
use query::PartQuery;
use round::{FeedRound, Questions};
use showing::PageShowing;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// A consumer's request for one page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedRequest {
    /// The stored name.
    pub bucket: BucketName,
    /// Of partitions that the ring has.
    pub cursor: FeedCursor,
    pub keys_max: usize,
    /// The consumer may wait afterwards, until `Effect::WakeFeeds`.
    pub listens: bool,
    /// The reader replaces the values by their views.
    pub is_viewed: bool,
}

/// What the router has to do next.
#[derive(Debug)]
pub enum FeedStep {
    Wait,
    /// Send these under a new request id, and call `on_asked`. With the flag, the owners are to report the next change.
    Ask(Questions, bool),
    /// Call `finish`.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FeedPhase {
    New,
    Heads,
    Keys,
    Objects,
}

/// A page in flight.
#[derive(Debug)]
pub struct FeedCoordinator {
    pub topic: FeedTopic,
    /// The consumer follows the feed, and is better served by another node than by a long wait here.
    pub listens: bool,
    is_viewed: bool,
    properties: Properties,
    /// One for each part of the cursor.
    scopes: Vec<Arc<ReplicaScope>>,
    page: FeedPage,
    phase: FeedPhase,
    pub round: FeedRound,
    /// Partitions that have something to deliver, and those that the present rounds are about.
    queue: VecDeque<FeedPart>,
    pass: Vec<FeedPart>,
    /// What the page still has room for.
    left: ReadLimit,
    /// Partitions that the next pass may scan. It grows while they turn out to be small.
    scan_width: usize,
    wakes_at: Millis,
    wait: WaitRound,
    /// When the present round goes on with whoever has answered.
    gives_up_at: Millis,
    /// A page that has something reads no more from then on, and leaves most of its time to the resolvers.
    read_by: Millis,
    deadline: Millis,
}

impl FeedCoordinator {
    pub fn new(
        request: FeedRequest,
        properties: Properties,
        scopes: Vec<Arc<ReplicaScope>>,
        now: Millis,
        deadline: Millis,
    ) -> Self {
        let reading = ReadPolicy::of(&properties);
        Self {
            topic: request.cursor.topic(&request.bucket),
            listens: request.listens,
            is_viewed: request.is_viewed,
            properties,
            scopes,
            page: FeedPage {
                cursor: request.cursor,
                parts: Vec::new(),
                values: Vec::new(),
                due: Vec::new(),
                ends: BTreeMap::new(),
                lacks_quorum: false,
                reading,
                lost_histories: 0,
            },
            phase: FeedPhase::New,
            round: FeedRound::default(),
            queue: VecDeque::new(),
            pass: Vec::new(),
            left: ReadLimit {
                items: request.keys_max,
                bytes: FEED_PAGE_BYTES,
            },
            scan_width: FEED_SCANS_MAX,
            wakes_at: now,
            wait: WaitRound::starting(now, 0),
            gives_up_at: now,
            read_by: now.after(deadline.since(now) / 4),
            deadline,
        }
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        self.wakes_at
    }

    /// The bytes that it holds, roughly.
    pub fn held_bytes(&self) -> usize {
        FEED_PAGE_BYTES - self.left.bytes + self.round.bytes()
    }

    pub fn finish(self, now: Now) -> PageShowing {
        let bucket = (self.topic.bucket, self.properties);
        PageShowing::new(self.page, bucket, self.is_viewed, now, self.deadline)
    }

    /// Leaves slow owners out of the partitions that have a quorum without them. A later page reads their journals.
    pub fn spare_slow(&self, questions: &mut Questions, slow: &[NodeId]) {
        let spared = Vec::from_iter(slow.iter().filter_map(|node| questions.remove_entry(node)));
        let mut needed = Vec::new();
        for (node, mut parts) in spared {
            parts.retain(|part| {
                let is_same = |other: &PartQuery| other.partition == part.partition;
                let index = usize::from(part.partition.0 - self.page.cursor.first.0);
                let followed = &self.page.cursor.parts[index].journals;
                !self.scopes[index].is_read_quorum(&self.properties, |other| {
                    (followed.is_empty() || followed.contains_key(other))
                        && questions
                            .get(other)
                            .is_some_and(|its| its.iter().any(is_same))
                })
            });
            needed.extend((!parts.is_empty()).then_some((node, parts)));
        }
        questions.extend(needed);
    }

    pub fn on_asked(&mut self, questions: &Questions, wait: WaitRound, now: Millis) {
        self.round = FeedRound::new(questions);
        self.gives_up_at = now.after(self.deadline.since(now) / 2);
        self.wait = wait;
        self.wakes_at = wait.ends_at().min(self.gives_up_at);
    }

    /// Stops waiting for the nodes that no quorum needs, and at last for all. Returns them.
    pub fn on_timer(&mut self, now: Millis) -> Vec<NodeId> {
        let silent = self.leave_out(|_| true, now >= self.gives_up_at);
        self.wait.restart(now);
        self.wakes_at = self.wait.ends_at().min(self.gives_up_at);
        silent
    }

    /// Stops waiting for such nodes, if no quorum needs them or the round `is_over`. Returns them.
    pub fn leave_out(&mut self, is_silent: impl Fn(&NodeId) -> bool, is_over: bool) -> Vec<NodeId> {
        let is_needless = |partition: &PartitionId| is_over || self.has_quorum(*partition);
        let awaited = self.round.awaited().iter();
        let silent = Vec::from_iter(
            awaited
                .filter(|(node, partitions)| is_silent(node) && partitions.iter().all(is_needless))
                .map(|(node, _)| node.clone()),
        );
        silent.iter().for_each(|node| self.round.on_failure(node));
        silent
    }

    /// Goes on until it needs something from outside.
    pub fn advance(&mut self, now: Millis) -> FeedStep {
        if !self.round.awaited().is_empty() {
            return FeedStep::Wait;
        }
        match self.phase {
            FeedPhase::Heads => self.on_heads(),
            FeedPhase::Keys => return self.on_keys(),
            FeedPhase::Objects => self.on_objects(),
            FeedPhase::New => return self.ask_for_heads(),
        }
        let is_late = !self.page.parts.is_empty() && now >= self.read_by;
        if self.queue.is_empty() || self.left.is_reached(0, 0) || is_late || now >= self.deadline {
            return FeedStep::End;
        }
        self.ask_for_keys()
    }

    fn ask_for_heads(&mut self) -> FeedStep {
        self.phase = FeedPhase::Heads;
        let mut questions = Questions::new();
        // Only a forged cursor has more unfinished scans.
        let mut scans_left = 4 * FEED_SCANS_MAX;
        let entries = PartAsk::Entries(FEED_PART_KEYS_MAX.min(self.left.items));
        for (index, (scope, part)) in self.scopes.iter().zip(&self.page.cursor.parts).enumerate() {
            let reads_entries = matches!(part.stage, PartStage::Scanning(_)) && scans_left > 0;
            scans_left -= usize::from(reads_entries);
            for node in scope.primaries() {
                let position = part.journals.get(node).copied();
                let query = PartQuery {
                    partition: self.page.cursor.partition(index),
                    position,
                    ask: (reads_entries && position.is_some()).then(|| entries.clone()),
                };
                questions.entry(node.clone()).or_default().push(query);
            }
        }
        FeedStep::Ask(questions, self.listens)
    }

    fn on_heads(&mut self) {
        let count = self.scopes.len();
        for offset in 0..count {
            let index = (self.page.cursor.turn + offset) % count;
            let partition = self.page.cursor.partition(index);
            let answers = self.round.take_answers(partition);
            match FeedPart::begin(
                index,
                partition,
                &mut self.page.cursor.parts[index],
                &self.scopes[index],
                &self.properties,
                &answers,
            ) {
                Ok(part) if part.is_scan() || part.backlog() > 0 => {
                    self.page.ends.insert(index, part.ends());
                    self.queue.push_back(part);
                }
                Ok(_) => {}
                Err(setback) => self.on_setback(index, setback),
            }
        }
        let stage = |part: &FeedPart| &self.page.cursor.parts[part.index].stage;
        if self
            .queue
            .iter()
            .filter(|part| matches!(stage(part), PartStage::Scanning(_)))
            .count()
            >= FEED_SCANS_MAX
        {
            self.queue.retain(|part| *stage(part) != PartStage::Unread);
        }
        // Each scan asks for twice its share of the page.
        let scans = self.queue.iter().filter(|part| part.is_scan()).count();
        self.scan_width = scans.clamp(2, FEED_SCANS_MAX);
        self.page.due = self.queue.iter().map(|part| part.index).collect();
    }

    fn ask_for_keys(&mut self) -> FeedStep {
        self.phase = FeedPhase::Keys;
        let mut questions = Questions::new();
        let mut entries_left = self.left.items;
        let mut scans_left = self.scan_width;
        while entries_left > 0
            && scans_left > 0
            && let Some(mut part) = self.queue.pop_front()
        {
            let mut limit = ReadLimit {
                items: FEED_PART_KEYS_MAX.min(entries_left),
                bytes: (2 * self.left.bytes / self.scan_width).max(1),
            };
            if part.is_scan() {
                limit.items = limit
                    .items
                    .min((2 * self.left.items / self.scan_width).max(FEED_SCAN_KEYS_MIN));
                scans_left -= 1;
            } else {
                limit.items = limit.items.min(part.backlog());
                entries_left -= limit.items;
            }
            part.ask_for_keys(limit, &mut questions);
            self.pass.push(part);
        }
        FeedStep::Ask(questions, false)
    }

    fn on_keys(&mut self) -> FeedStep {
        self.phase = FeedPhase::Objects;
        let mut questions = Questions::new();
        let mut unfinished_scans = 0;
        for mut part in std::mem::take(&mut self.pass) {
            let (answers, is_quorum) = self.take_answers(part.index);
            if let Err(setback) = part.on_keys(answers, is_quorum) {
                self.on_setback(part.index, setback);
                continue;
            }
            let is_leading = self.page.parts.is_empty() && self.pass.is_empty();
            let is_whole = self.make_room(&mut part, is_leading);
            if part.is_last || part.needs_objects() {
                unfinished_scans += usize::from(part.is_scan() && !part.is_last);
                part.ask_for_objects(is_leading, &mut questions);
                self.pass.push(part);
            }
            if !is_whole || unfinished_scans >= FEED_SCANS_MAX {
                self.queue.clear();
                break;
            }
        }
        if unfinished_scans > 0 {
            self.queue.retain(|part| !part.is_scan());
        }
        self.scan_width = self
            .scan_width
            .saturating_mul(4)
            .min(self.scopes.len().max(FEED_SCANS_MAX));
        FeedStep::Ask(questions, false)
    }

    /// Keeps the keys that fit the page. Returns whether all do.
    fn make_room(&mut self, part: &mut FeedPart, is_leading: bool) -> bool {
        let mut count = 0;
        for named in part.keys.iter().take(FEED_PART_KEYS_MAX) {
            let bytes = named.key.len() + named.record_bytes;
            if self.left.items == 0 || (bytes > self.left.bytes && !(is_leading && count == 0)) {
                part.is_last = false;
                part.keys.truncate(count);
                return false;
            }
            self.left = ReadLimit {
                items: self.left.items - 1,
                bytes: self.left.bytes.saturating_sub(bytes),
            };
            count += 1;
        }
        part.is_last &= count == part.keys.len();
        part.keys.truncate(count);
        true
    }

    fn on_objects(&mut self) {
        for part in std::mem::take(&mut self.pass) {
            let index = part.index;
            let (answers, is_quorum) = self.take_answers(index);
            match part.on_objects(answers, is_quorum) {
                Ok(part) if part.makes_progress() => self.page.parts.push(part),
                Ok(_) => {}
                Err(setback) => self.on_setback(index, setback),
            }
        }
    }

    fn on_setback(&mut self, index: usize, setback: PartSetback) {
        match setback {
            PartSetback::NoQuorum => self.page.lacks_quorum = true,
            PartSetback::HistoryGone => {
                self.page.cursor.parts[index] = PartCursor::default();
                self.page.lost_histories += 1;
            }
        }
    }

    fn take_answers(&mut self, index: usize) -> (part::Answers, bool) {
        let partition = self.page.cursor.partition(index);
        let is_quorum = self.has_quorum(partition);
        (self.round.take_answers(partition), is_quorum)
    }

    fn has_quorum(&self, partition: PartitionId) -> bool {
        let scope = &self.scopes[usize::from(partition.0 - self.page.cursor.first.0)];
        scope.is_read_quorum(&self.properties, |node| {
            self.round.has_answered(partition, node)
        })
    }
}
