//! Sends the outcome of a vote to the replicas when no put does.
//!
//! Invariant: nothing waits for these writes. A majority has them already, and a replica that misses one is repaired.

use crate::bucket::Ack;
use crate::bucket::zones::QuorumScope;
use crate::causality::object::Object;
use crate::machine::context::ShardContext;
use crate::machine::message::Message;
use crate::names::{Key, NodeId};
use crate::replica::record::MergeLogEntry;
use std::sync::Arc;

pub fn spread(
    cx: &mut ShardContext,
    key: &Key,
    object: &Object,
    replaced: &[MergeLogEntry],
    except: &[NodeId],
) {
    let partition = cx.view.partition_of(key);
    let Some(bucket) = cx.view.properties(key) else {
        return;
    };
    let list = Arc::clone(&cx.view.scope(partition, bucket, QuorumScope::Global).list);
    let request_id = cx.in_flight.next_id();
    for to in list.primaries.iter().chain(&list.pending) {
        if !except.contains(to) && cx.peers.state(to).can_receive() {
            let message = Message::Write {
                request_id,
                key: key.clone(),
                object: object.clone(),
                replaced: replaced.to_vec(),
                ack: Ack::Buffered,
                hint_for: None,
                placement_version: cx.view.placement().precedence_in([partition]),
                is_new: false,
                passes_on: false,
                is_from_hint: false,
                offer: None,
            };
            cx.outbox.send(to.clone(), message);
        }
    }
}
