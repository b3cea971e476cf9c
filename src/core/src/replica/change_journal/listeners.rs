//! The shards that wait for the next change of a topic, and the stretches of a journal in which a collection has none.
//!
//! A consumer skips such a stretch without a read, so the writes of other collections cost it nothing.
//!
//! Invariant: a shard is told once for each registration, and a quiet stretch has no entry of its collection.

use super::entry::{JournalMark, JournalPosition};
use super::topic::FeedTopic;
use crate::limits::feeds::{FEED_LISTEN_MS, FEED_LISTENERS_BYTES_MAX};
use crate::names::{BucketName, Key, Millis, NodeId, RequestId};
use crate::ring::partition::PartitionId;
use std::collections::BTreeMap;

/// What a topic with one listener takes beside its name, roughly. Each further listener counts as much.
const LISTENER_BYTES: usize = 384;
const SWEEP_MS: u64 = FEED_LISTEN_MS / 8;

#[derive(Debug, Default)]
pub struct FeedListeners {
    topics: BTreeMap<FeedTopic, TopicState>,
    /// Counted anew by each sweep.
    bytes: usize,
    swept_at: Millis,
    due: Vec<(NodeId, RequestId, FeedTopic)>,
}

#[derive(Debug, Default)]
struct TopicState {
    listeners: Vec<FeedListener>,
    quiet: Option<QuietStretches>,
}

#[derive(Debug)]
struct FeedListener {
    node: NodeId,
    request_id: RequestId,
    until: Millis,
    is_told: bool,
}

#[derive(Debug)]
struct QuietStretches {
    partition: PartitionId,
    /// The start and the end of the one before the last notice.
    ended: Option<(JournalMark, u64)>,
    /// The start of the one that reaches to the journal's end.
    since: JournalMark,
}

impl FeedListeners {
    /// `journal` is that of a collection, with its end. A listener that finds no room learns of a change when its wait ends.
    pub fn add(
        &mut self,
        topic: &FeedTopic,
        journal: Option<(PartitionId, JournalMark)>,
        (node, request_id): (&NodeId, RequestId),
        now: Millis,
    ) {
        if now.since(self.swept_at) >= SWEEP_MS {
            self.sweep(now);
        }
        let is_same = |listener: &FeedListener| listener.request_id.life == request_id.life;
        let known = self.topics.get(topic);
        if !known.is_some_and(|state| state.listeners.iter().any(is_same)) {
            if topic.collection.is_some() && self.bytes >= FEED_LISTENERS_BYTES_MAX {
                return;
            }
            self.bytes += listener_bytes(topic);
        }
        let state = self.topics.entry(topic.clone()).or_default();
        state.listeners.retain(|listener| !is_same(listener));
        state.listeners.reserve_exact(1);
        state.listeners.push(FeedListener {
            node: node.clone(),
            request_id,
            until: now.after(FEED_LISTEN_MS),
            is_told: false,
        });
        if let Some((partition, since)) = journal {
            state.quiet.get_or_insert(QuietStretches {
                partition,
                ended: None,
                since,
            });
        }
    }

    /// How many entries from a position on are known to be of other collections.
    pub fn quiet_entries(
        &self,
        topic: &FeedTopic,
        position: JournalPosition,
        head: JournalMark,
    ) -> u64 {
        let Some(quiet) = self.topics.get(topic).and_then(|it| it.quiet.as_ref()) else {
            return 0;
        };
        let JournalPosition { next, seen } = position;
        // One incarnation never writes a number twice.
        let is_of_this_history = seen.life == head.life && seen.end <= head.end;
        let mut stretches = quiet.ended.into_iter().chain([(quiet.since, head.end)]);
        stretches
            .find(|(start, end)| {
                (start.end..*end).contains(&next) && (seen == *start || is_of_this_history)
            })
            .map_or(0, |(_, end)| end - next)
    }

    /// The notices to send.
    pub fn take_due(&mut self) -> Vec<(NodeId, RequestId, FeedTopic)> {
        std::mem::take(&mut self.due)
    }

    /// The journal now ends in an entry of this key.
    pub(super) fn on_entry(&mut self, key: &Key, head: JournalMark) {
        if self.topics.is_empty() {
            return;
        }
        for topic in FeedTopic::all_of(key) {
            let Some(state) = self.topics.get_mut(&topic) else {
                continue;
            };
            if let Some(quiet) = &mut state.quiet {
                if state.listeners.iter().any(|listener| !listener.is_told) {
                    quiet.ended = Some((quiet.since, head.end - 1));
                }
                quiet.since = head;
            }
            for listener in state.listeners.iter_mut().filter(|it| !it.is_told) {
                listener.is_told = true;
                self.due
                    .push((listener.node.clone(), listener.request_id, topic.clone()));
            }
        }
    }

    /// Changes go unrecorded from now on.
    pub(super) fn on_journal_ended(&mut self, bucket: &BucketName, partition: PartitionId) {
        let topics = self.topics.range_mut(FeedTopic::from(bucket.clone())..);
        for (_, state) in topics.take_while(|(topic, _)| topic.bucket == *bucket) {
            state.quiet.take_if(|quiet| quiet.partition == partition);
        }
    }

    fn sweep(&mut self, now: Millis) {
        self.swept_at = now;
        self.bytes = 0;
        self.topics.retain(|topic, state| {
            state.listeners.retain(|listener| listener.until > now);
            self.bytes += state.listeners.len() * listener_bytes(topic);
            !state.listeners.is_empty()
        });
    }
}

fn listener_bytes(topic: &FeedTopic) -> usize {
    LISTENER_BYTES + topic.collection.as_ref().map_or(0, |name| name.len())
}
