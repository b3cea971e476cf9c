//! The shard as an owner of journals: answers the queries of change feeds.
//!
//! Invariant: whatever a consumer may remember is on the disk before it is sent, so a crash takes none of it back.

use super::context::ShardContext;
use super::effect::Effect;
use super::message::{Message, ReplicaFailure};
use super::replica;
use crate::coordinator::feed::query::{FeedQuery, JournalAnswer, PartQuery};
use crate::names::{BucketName, NodeId, RequestId};
use crate::replica::change_journal::entry::JournalHeads;
use crate::replica::change_journal::read::{FeedRead, PartAsk, PartItems, PartRead};
use crate::ring::partition::PartitionId;
use std::collections::BTreeMap;

pub fn serve(cx: &mut ShardContext, from: NodeId, request_id: RequestId, query: &FeedQuery) {
    let outcome = answer(cx, &from, request_id, query);
    let is_remembered = |(part, answer): (&PartQuery, &JournalAnswer)| {
        answer.head.is_some()
            && match part.ask {
                None => {
                    part.position.is_none() || answer.found.as_ref().is_none_or(|it| it.skipped > 0)
                }
                Some(PartAsk::Entries(_)) => false,
                Some(_) => true,
            }
    };
    let waits_for_disk = outcome
        .as_ref()
        .is_ok_and(|answers| query.parts.iter().zip(answers).any(is_remembered));
    if query.listens {
        let partition = query.topic.partition(cx.view.placement().partitions());
        let journals = cx.store.journals_mut();
        let journal =
            partition.and_then(|it| Some((it, journals.get(&query.topic.bucket, it)?.head)));
        journals
            .listeners
            .add(&query.topic, journal, (&from, request_id), cx.now.monotonic);
    }
    let message = Message::FeedReply {
        request_id,
        outcome,
    };
    if waits_for_disk {
        cx.outbox.push(Effect::SendOnceSynced { to: from, message });
    } else {
        replica::reply(cx, from, message);
    }
}

/// Tells the listeners of the changes that were journalled.
pub fn send_notices(cx: &mut ShardContext) {
    for (to, request_id, topic) in cx.store.journals_mut().listeners.take_due() {
        replica::reply(cx, to, Message::FeedChanged { request_id, topic });
    }
}

/// Opens a bucket's journals for a backup, whose caller syncs. A copy need not be whole, because what it receives is journaled.
pub fn open_journals(cx: &mut ShardContext, bucket: &BucketName) -> JournalHeads {
    let has_feed = cx
        .view
        .buckets()
        .get(bucket)
        .is_some_and(|it| it.feed.is_some());
    let partitions = cx.view.placement().partitions();
    let mut heads = Vec::new();
    for partition in partitions.all() {
        if has_feed
            && cx.view.holds(partition)
            && cx.view.keeps(partition, bucket)
            && let Ok(journal) = cx.store.open_journal(bucket, partition)
        {
            heads.push((partition, journal.head));
        }
    }
    heads
}

/// Tries the reads of `serve`.
pub fn probe(cx: &ShardContext, from: &NodeId, request_id: RequestId, query: &FeedQuery) {
    if !replica::is_shed(cx, from) {
        drop(cx.store.disk().read_feed(&reads(cx, request_id, query)));
    }
}

fn answer(
    cx: &mut ShardContext,
    from: &NodeId,
    request_id: RequestId,
    query: &FeedQuery,
) -> Result<Vec<JournalAnswer>, ReplicaFailure> {
    if replica::is_shed(cx, from) {
        return Err(ReplicaFailure::Overloaded);
    }
    let found = cx.store.disk().read_feed(&reads(cx, request_id, query));
    let mut found: BTreeMap<PartitionId, Option<PartItems>> = found
        .map_err(|error| ReplicaFailure::Storage(error.to_string()))?
        .into_iter()
        .collect();
    let has_feed = cx
        .view
        .buckets()
        .get(&query.topic.bucket)
        .is_some_and(|bucket| bucket.feed.is_some());
    let answer = |part: &PartQuery| {
        let partition = part.partition;
        let is_owner = has_feed
            && replica::is_whole_owner(
                cx,
                from,
                partition,
                &query.topic.bucket,
                query.placement_version,
            );
        let journal = is_owner
            .then(|| cx.store.open_journal(&query.topic.bucket, partition).ok())
            .flatten();
        let skipped = match (journal, part.position) {
            (Some(journal), Some(position)) if part.ask.is_none() => {
                let listeners = &cx.store.journals().listeners;
                listeners.quiet_entries(&query.topic, position, journal.head)
            }
            _ => 0,
        };
        let continues = journal.is_some_and(|journal| {
            part.position.is_none_or(|position| {
                journal.may_continue(position.skipping(skipped, journal.head))
            })
        });
        let found = match part.ask {
            _ if !continues => None,
            None => Some(PartItems {
                skipped,
                ..PartItems::default()
            }),
            Some(_) => found.remove(&partition).flatten(),
        };
        JournalAnswer {
            partition,
            head: journal.map(|journal| journal.head),
            found,
        }
    };
    Ok(query.parts.iter().map(answer).collect())
}

fn reads(cx: &ShardContext, request_id: RequestId, query: &FeedQuery) -> FeedRead {
    let read = |part: &PartQuery| {
        Some(PartRead {
            partition: part.partition,
            ask: part.ask.clone()?,
            position: part.position?,
            head: cx
                .store
                .journals()
                .get(&query.topic.bucket, part.partition)?
                .head,
        })
    };
    FeedRead {
        request_id,
        topic: query.topic.clone(),
        parts: query.parts.iter().filter_map(read).collect(),
    }
}
