//! Forwards puts to a node that keeps the key: executes the steps of `coordinator::forward` (Dynamo 4.5, 4.6).
//!
//! A put that was sent to a frozen node has an unknown outcome, so a primary that has been quiet is probed first.
//!
//! Invariant: one node coordinates a put, once. The next node is tried only after a definite refusal.

use super::put_plan::PutPlan;
use crate::coordinator::forward::{Forward, ForwardStep, Pass, ProbeState};
use crate::coordinator::request::PutError;
use crate::limits::FORWARDS_REMEMBERED_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::machine::effect::Effect;
use crate::machine::message::Message;
use crate::names::{Millis, NodeId, RequestId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The puts that a shard has forwarded. Each method returns the put if no primary took it: this node then coordinates it.
#[derive(Debug, Default)]
pub struct Forwards {
    open: BTreeMap<RequestId, Box<Forward>>,
    /// The puts that wait for the answer to a probe, and since when.
    held_back: BTreeMap<RequestId, Millis>,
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
        let forward = self.open.get(&id)?;
        let now = cx.now.monotonic;
        let awaited: Vec<&NodeId> = match forward.tried() {
            Some(node) => vec![node],
            None => forward.candidates().collect(),
        };
        for node in awaited {
            if !cx.peers.is_lively(&cx.view, node, now) {
                cx.on_silence([node]);
            }
        }
        if now >= forward.deadline {
            self.step(cx, id, Forward::on_deadline)
        } else if forward
            .tried()
            .is_some_and(|node| cx.peers.state(node) == PeerState::Down)
        {
            self.step(cx, id, Forward::on_coordinator_down)
        } else {
            set_timer(cx, id, forward);
            self.step(cx, id, |_| ForwardStep::Wait)
        }
    }

    /// Ends the puts that wait at a doubted node, if their clients can repeat them.
    pub fn on_doubt(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        let open = self.open.iter();
        let stuck =
            open.filter(|(_, it)| it.tried() == Some(peer) && cx.leaves_doubted(&it.request));
        for id in Vec::from_iter(stuck.map(|(id, _)| *id)) {
            self.step(cx, id, Forward::on_coordinator_down);
        }
    }

    /// The puts that wait to learn which primary is ready.
    pub fn held_back(&self) -> Vec<RequestId> {
        self.held_back.keys().copied().collect()
    }

    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        request_id: RequestId,
        input: impl FnOnce(&mut Forward) -> ForwardStep,
    ) -> Option<Box<Forward>> {
        let forward = self.open.get_mut(&request_id)?;
        let tried = forward.tried().cloned();
        let mut step = input(forward);
        if let Some(node) = tried
            && step != ForwardStep::Wait
        {
            cx.peers.load.on_over(&node, request_id);
        }
        if let ForwardStep::Send(Pass {
            to,
            is_fallback: false,
        }) = &step
            && !is_ready(cx, to)
        {
            forward.hold_back();
            self.held_back.insert(request_id, cx.now.monotonic);
            set_timer(cx, request_id, forward);
            step = ForwardStep::Wait;
        }
        if step == ForwardStep::Wait
            && let Some(&since) = self.held_back.get(&request_id)
        {
            step = choose(cx, forward, since);
        }
        if step != ForwardStep::Wait {
            self.held_back.remove(&request_id);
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
                set_timer(cx, request_id, forward);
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

/// Without a connection, a put is refused at once, while a probe would just get no answer.
fn is_ready(cx: &ShardContext, node: &NodeId) -> bool {
    cx.peers.is_lively(&cx.view, node, cx.now.monotonic) || cx.peers.contacts.is_unconnected(node)
}

/// An ordered write waits until its primary counts as down: beside a slow one, a second coordinator could miss a write.
/// With a token or a vote it need not, because its peers would refuse. Any other put keeps half of its time for a fallback (invariant 2).
fn choose(cx: &mut ShardContext, forward: &mut Forward, since: Millis) -> ForwardStep {
    let now = cx.now.monotonic;
    let is_ordered = PutPlan::new(cx, &forward.request).is_ok_and(|plan| plan.is_ordered());
    let waited_ms = now.since(since);
    let is_overdue = !is_ordered && waited_ms >= forward.deadline.since(since) / 2;
    let leaves_doubted = cx.leaves_doubted(&forward.request) || cx.passes_doubted(&forward.request);
    let step = forward.choose(|node| {
        if cx.peers.state(node) == PeerState::Down
            || (leaves_doubted && cx.peers.state(node).is_doubted())
        {
            ProbeState::Lost
        } else if is_ready(cx, node) {
            ProbeState::Ready
        } else if is_overdue {
            ProbeState::Lost
        } else if !is_ordered
            && (cx.peers.state(node).is_doubted() || waited_ms >= probe_wait_ms(cx))
        {
            ProbeState::Late
        } else {
            ProbeState::Probed
        }
    });
    if step == ForwardStep::Wait {
        for node in forward.candidates() {
            if !is_ready(cx, node) {
                cx.probe(node);
            }
        }
    }
    step
}

/// The answers of the other primaries are still recent when the wait for the first one ends.
fn probe_wait_ms(cx: &ShardContext) -> u64 {
    cx.view.settings().sign_of_life_ms.div_ceil(2)
}

fn set_timer(cx: &mut ShardContext, id: RequestId, forward: &Forward) {
    let settings = cx.view.settings();
    if settings.sign_of_life_ms > 0 {
        let wait_ms = forward
            .tried()
            .map_or(probe_wait_ms(cx), |_| settings.fallback_after_ms.max(1));
        cx.in_flight
            .set_timer(id, cx.now.monotonic.after(wait_ms).min(forward.deadline));
    }
}

/// The latest puts that were forwarded to a shard: a duplicate must not make a second dot.
///
/// Not persistent, because the connections on which a duplicate could arrive end with the process.
#[derive(Debug, Default)]
pub struct ForwardDedup {
    known: BTreeSet<(NodeId, RequestId, bool)>,
    oldest_first: VecDeque<(NodeId, RequestId, bool)>,
}

impl ForwardDedup {
    /// Records a put. Returns false for a duplicate. One that this node has yielded may come back as a last resort.
    pub fn insert(&mut self, from: &NodeId, id: RequestId, is_fallback: bool) -> bool {
        if !self.known.insert((from.clone(), id, is_fallback)) {
            return false;
        }
        self.oldest_first.push_back((from.clone(), id, is_fallback));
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
        let mut is_new = |count| dedup.insert(&from, RequestId { life: 1, count }, false);
        assert!((0..=FORWARDS_REMEMBERED_MAX as u64).all(&mut is_new));
        assert!(!is_new(1));
        assert!(is_new(0));
    }
}
