//! Decides which requests have to wait for the disk, and which of those can go on.
//!
//! Invariant: a request that has waited is probed again in the step in which it runs.

use super::background::Background;
use super::context::ShardContext;
use super::context::disk_queue::{DeferredWork, WaitingWork};
use super::feed_replica;
use super::message::Message;
use super::replica;
use crate::limits::SHARD_TURN_BYTES;
use crate::names::NodeId;
use crate::replica::disk::waiter::{DiskWaiter, ReadClass};

/// What resuming a request counts for beside its records, so that one step resumes at most 256.
const RESUMED_BYTES: usize = SHARD_TURN_BYTES / 256;

/// The line in which a message has to wait; none if it can be handled now.
pub fn line_for(
    cx: &mut ShardContext,
    background: &Background,
    from: &NodeId,
    message: &Message,
) -> Option<u64> {
    let class = class_of(background, message)?;
    cx.line_for(message.key(), class, |cx| {
        probe_message(cx, background, from, message)
    })
}

/// The next waiting request that has all that it needs.
pub fn next_loaded(cx: &mut ShardContext, background: &Background) -> Option<DeferredWork> {
    while cx.in_flight.step_bytes() < SHARD_TURN_BYTES {
        let line = cx.disk_queue.next_woken()?;
        let Some(work) = cx.disk_queue.first(line) else {
            continue;
        };
        let class = match work {
            DeferredWork::Message { message, .. } => {
                class_of(background, message).unwrap_or(ReadClass::Key)
            }
            DeferredWork::Put(_) => ReadClass::Client,
            _ => ReadClass::Key,
        };
        let waiter = DiskWaiter::Line(line);
        if cx
            .store
            .disk()
            .is_loaded(&waiter, class, || probe(cx, background, work))
        {
            cx.in_flight
                .on_read(RESUMED_BYTES + cx.store.disk().held_bytes(&waiter));
            let taken = cx.disk_queue.take_first(line)?;
            if class == ReadClass::Client {
                cx.rate.on_wait(cx.now.monotonic.since(taken.since));
            }
            return Some(leave(cx, *taken));
        }
    }
    None
}

/// The next request that has waited for too long, or found the queue full; true in the second case.
pub fn next_expired(cx: &mut ShardContext) -> Option<(bool, DeferredWork)> {
    let taken = cx.disk_queue.take_expired(cx.now.monotonic)?;
    Some((taken.is_shed, leave(cx, *taken)))
}

fn leave(cx: &mut ShardContext, taken: WaitingWork) -> DeferredWork {
    if cx.disk_queue.first(taken.line).is_none() {
        cx.store.disk_mut().release(&DiskWaiter::Line(taken.line));
    }
    taken.work
}

/// None for a message that reads nothing, or whose component decides for itself.
fn class_of(background: &Background, message: &Message) -> Option<ReadClass> {
    match message {
        Message::Read { .. } | Message::Write { is_new: true, .. } => Some(ReadClass::Client),
        Message::Vote { request, .. } if request.is_prepare() => Some(ReadClass::Client),
        Message::Write { .. } => Some(ReadClass::Key),
        Message::WriteReply {
            request_id,
            outcome: Ok(()),
        } if background.hints.awaits(*request_id) => Some(ReadClass::Bulk),
        Message::List { .. }
        | Message::Scan { .. }
        | Message::Feed { .. }
        | Message::Repair { .. }
        | Message::Repaired { .. } => Some(ReadClass::Bulk),
        _ => None,
    }
}

fn probe(cx: &ShardContext, background: &Background, work: &DeferredWork) {
    match work {
        DeferredWork::Message { from, message } => probe_message(cx, background, from, message),
        DeferredWork::Put(put) => cx.probe_put(&put.write.request.key, &put.role),
        DeferredWork::MissedWrite(write) => cx.probe_missed_write(write),
        DeferredWork::ReadRepair(repair) => {
            cx.store
                .probe_log(cx.view.partition_of(&repair.key), &repair.key, false)
        }
    }
}

fn probe_message(cx: &ShardContext, background: &Background, from: &NodeId, message: &Message) {
    if let Message::Feed { request_id, query } = message {
        return feed_replica::probe(cx, from, *request_id, query);
    }
    replica::probe(cx, from, message);
    background.probe(cx, message);
}
