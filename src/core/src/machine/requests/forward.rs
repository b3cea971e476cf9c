//! Forwards puts to a node that keeps the key: executes the steps of `coordinator::forward` (Dynamo 4.5, 4.6).
//!
//! Invariant: one node coordinates a put, once. The next node is tried only after a definite refusal.

use crate::coordinator::forward::{Forward, ForwardStep, Pass};
use crate::coordinator::request::PutError;
use crate::limits::FORWARDS_REMEMBERED_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::message::Message;
use crate::names::{NodeId, RequestId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The puts that a shard has forwarded. Each method returns the put if no primary took it: this node then coordinates it.
#[derive(Debug, Default)]
pub struct Forwards {
    open: BTreeMap<RequestId, Box<Forward>>,
}

impl Forwards {
    /// `failure` is what the client is told if there is no node to try.
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        forward: Forward,
        failure: String,
    ) -> Option<Box<Forward>> {
        cx.activity.forwards += 1;
        let id = cx.in_flight.open(InFlightKind::Forward, forward.deadline);
        self.open.insert(id, Box::new(forward));
        self.step(cx, id, |forward| forward.next(failure))
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Box<Forward>> {
        cx.on_silence(self.open.get(&id)?.tried());
        self.step(cx, id, |forward| forward.on_deadline())
    }

    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        request_id: RequestId,
        input: impl FnOnce(&mut Forward) -> ForwardStep,
    ) -> Option<Box<Forward>> {
        let forward = self.open.get_mut(&request_id)?;
        let tried = forward.tried().cloned();
        let step = input(forward);
        if let Some(node) = tried
            && step != ForwardStep::Wait
        {
            cx.peers.load.on_over(&node, request_id);
        }
        let outcome = match step {
            ForwardStep::Wait => return None,
            ForwardStep::Send(_) if cx.now.monotonic >= forward.deadline => {
                Err(PutError::too_late())
            }
            ForwardStep::Send(Pass { to, is_fallback }) => {
                let now = cx.now.monotonic;
                cx.peers.load.on_passed(to.clone(), request_id, now);
                let message = Message::Forward {
                    request_id,
                    request: Box::new(forward.request.clone()),
                    timeout_ms: forward.deadline.since(now),
                    is_fallback,
                };
                cx.outbox.send(to, message);
                return None;
            }
            ForwardStep::Fallback => return self.close(cx, request_id),
            ForwardStep::Answer(reply) => Ok(reply),
            ForwardStep::Fail(error) => Err(error),
        };
        let client = self.close(cx, request_id)?.client;
        cx.outbox.push(Effect::ReplyPut { client, outcome });
        None
    }

    fn close(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Box<Forward>> {
        self.open.remove(&id).inspect(|_| cx.in_flight.close(id))
    }
}

/// The latest puts that were forwarded to a shard: a duplicate must not make a second dot.
///
/// Not persistent, because the connections on which a duplicate could arrive end with the process.
#[derive(Debug, Default)]
pub struct ForwardDedup {
    known: BTreeSet<(NodeId, RequestId)>,
    oldest_first: VecDeque<(NodeId, RequestId)>,
}

impl ForwardDedup {
    /// Records a put. Returns false for a duplicate.
    pub fn insert(&mut self, from: &NodeId, id: RequestId) -> bool {
        if !self.known.insert((from.clone(), id)) {
            return false;
        }
        self.oldest_first.push_back((from.clone(), id));
        if self.oldest_first.len() > FORWARDS_REMEMBERED_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.known.remove(&oldest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_forwards_are_remembered() {
        let (mut dedup, from) = (ForwardDedup::default(), NodeId::new("a").unwrap());
        let mut is_new = |count| dedup.insert(&from, RequestId { life: 1, count });
        assert!((0..=FORWARDS_REMEMBERED_MAX as u64).all(&mut is_new));
        assert!(!is_new(1));
        assert!(is_new(0));
    }
}
