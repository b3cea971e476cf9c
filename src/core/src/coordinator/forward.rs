//! Forwards a put from a node that is not a replica of the key to a node that is (Dynamo 4.5, 4.6).
//!
//! The next node is tried only when the one before says for certain that it stored nothing; an answer
//! that never came is an unknown outcome, because a second try could make a second dot.
//!
//! Invariant: a put is forwarded at most once per try, and one client put makes at most one dot.

use super::request::{PutError, PutReply, PutRequest, Rejection};
use crate::names::{ClientId, Millis, NodeId};
use std::collections::VecDeque;

/// Why a sick primary has left a put to the others. Peers recognize the text.
pub const YIELDED: &str = "its disk is slow, failing or nearly full";

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardStep {
    Wait,
    /// Forward the put to this node.
    Send(Pass),
    /// No primary takes it, and none has stored anything: coordinate it here, as a fallback (4.6).
    Fallback,
    Answer(Box<PutReply>),
    Fail(PutError),
}

/// The target of a forwarded put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pass {
    pub to: NodeId,
    /// The target coordinates as a fallback.
    pub is_fallback: bool,
}

/// Whether a primary can be given a put, which cannot be taken back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProbeState {
    Ready,
    /// It was probed, and the put waits for its answer.
    Probed,
    /// It was probed, but a later primary may go first.
    Late,
    /// It is no longer waited for.
    Lost,
}

/// The last resort when no primary takes a put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resort {
    /// This node coordinates as a fallback.
    Fallback,
    /// This node cannot store it either: try these fallbacks, in this order (4.6).
    Others(Vec<NodeId>),
}

/// A put that some other node coordinates.
#[derive(Debug)]
pub struct Forward {
    pub client: ClientId,
    pub request: PutRequest,
    pub deadline: Millis,
    tried: Option<NodeId>,
    candidates: VecDeque<NodeId>,
    /// Asked after the primaries and before the resort, with no right to yield.
    detours: VecDeque<NodeId>,
    /// If no primary takes the put, the first one that has yielded must.
    insists: bool,
    was_yielded: bool,
    is_past_primaries: bool,
    resort: Resort,
    /// A full disk was among the reasons.
    lacks_room: bool,
}

impl Forward {
    /// Tries these primaries in this order (5).
    pub fn start(
        client: ClientId,
        request: PutRequest,
        primaries: Vec<NodeId>,
        resort: Resort,
        deadline: Millis,
    ) -> Self {
        Self {
            client,
            request,
            deadline,
            tried: None,
            candidates: primaries.into(),
            detours: VecDeque::new(),
            insists: false,
            was_yielded: false,
            is_past_primaries: false,
            resort,
            lacks_room: false,
        }
    }

    /// The same, begun because this node's own disk is full.
    pub fn for_want_of_room(mut self) -> Self {
        self.lacks_room = true;
        self
    }

    /// The same, with these fallbacks tried before the resort. With `insists`, a key whose primaries are all sick keeps one
    /// coordinator.
    pub fn around_sick_nodes(mut self, fallbacks: Vec<NodeId>, insists: bool) -> Self {
        self.detours = fallbacks.into();
        self.insists = insists;
        self
    }

    pub fn next(&mut self, failure: String) -> ForwardStep {
        let primary = self.candidates.pop_front().map(|node| (node, false));
        self.is_past_primaries = primary.is_none();
        let next = primary.or_else(|| Some((self.detours.pop_front()?, true)));
        let next = next.or_else(|| match &mut self.resort {
            Resort::Others(others) if !others.is_empty() => Some((others.remove(0), true)),
            Resort::Fallback | Resort::Others(_) => None,
        });
        match next {
            Some((to, is_fallback)) => {
                self.tried = Some(to.clone());
                ForwardStep::Send(Pass { to, is_fallback })
            }
            None if self.resort == Resort::Fallback => ForwardStep::Fallback,
            None if self.lacks_room => ForwardStep::Fail(PutError::DiskFull(failure)),
            None => ForwardStep::Fail(PutError::NotStored(failure)),
        }
    }

    pub fn on_reply(&mut self, from: &NodeId, outcome: Result<PutReply, PutError>) -> ForwardStep {
        if self.tried.as_ref() != Some(from) {
            return ForwardStep::Wait; // A second copy of an answer that was dealt with.
        }
        match outcome {
            Ok(reply) => ForwardStep::Answer(Box::new(reply)),
            // A primary that is only slow still orders the key's other writes. A second coordinator could let two of them win.
            Err(error)
                if self.request.asks_for_order()
                    && (matches!(error, PutError::Overloaded { .. })
                        || error == PutError::too_late()) =>
            {
                ForwardStep::Fail(error)
            }
            Err(PutError::NotStored(reason)) if reason == YIELDED && self.is_past_primaries => {
                ForwardStep::Wait // A second copy of its first answer.
            }
            Err(PutError::NotStored(reason)) => {
                if reason == YIELDED
                    && !std::mem::replace(&mut self.was_yielded, true)
                    && self.insists
                {
                    self.detours.push_front(from.clone());
                }
                self.next(format!("{from}: {reason}"))
            }
            Err(PutError::DiskFull(reason)) => {
                self.lacks_room = true;
                self.next(format!("{from}: {reason}"))
            }
            Err(PutError::Overloaded { .. }) => self.next(format!("{from} is overloaded")),
            // The forwarding node knows the bucket, so the target has an empty disk and has not learned of it yet.
            Err(PutError::NoSuchBucket(_)) => self.next(format!("{from} has no such bucket yet")),
            // Its client cannot do without the token any more, and another decider may know what became of it.
            Err(PutError::Rejected {
                kind: Rejection::TokenUnusable,
                ..
            }) if self.request.terms.token.is_some_and(|it| !it.is_sole) => {
                self.next(format!("{from} cannot use the write token"))
            }
            Err(error) => ForwardStep::Fail(error),
        }
    }

    /// Takes back the last `Send`, which was not carried out. No node has the put until `choose` finds one.
    pub fn hold_back(&mut self) {
        if let Some(node) = self.tried.take() {
            self.candidates.push_front(node);
        }
    }

    /// The primaries that have not been tried.
    pub fn candidates(&self) -> impl Iterator<Item = &NodeId> {
        self.candidates.iter()
    }

    /// Sends a put that was held back to the first primary that is ready, unless one before it is worth waiting for.
    pub fn choose(&mut self, state: impl Fn(&NodeId) -> ProbeState) -> ForwardStep {
        self.candidates
            .retain(|node| state(node) != ProbeState::Lost);
        let first = self
            .candidates
            .iter()
            .position(|node| state(node) != ProbeState::Late);
        match first {
            Some(index) if state(&self.candidates[index]) == ProbeState::Ready => {
                self.candidates.rotate_left(index)
            }
            _ if self.candidates.is_empty() => {}
            _ => return ForwardStep::Wait,
        }
        self.next("no replica answered".to_owned())
    }

    /// The node that has the put counts as down, or is doubted and the put can be repeated.
    pub fn on_coordinator_down(&mut self) -> ForwardStep {
        ForwardStep::Fail(PutError::Unheard {
            reason: "the coordinator stopped answering".to_owned(),
        })
    }

    /// Whether a primary has yielded the put, and none is made to take it back.
    pub fn is_next_in_line(&self) -> bool {
        self.was_yielded && !self.insists
    }

    /// The node that currently has the put.
    pub fn tried(&self) -> Option<&NodeId> {
        self.tried.as_ref()
    }

    pub fn on_deadline(&mut self) -> ForwardStep {
        if self.tried.is_none() {
            return ForwardStep::Fail(PutError::too_late());
        }
        ForwardStep::Fail(PutError::Unheard {
            reason: "the coordinator did not answer before the deadline".to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::Ack;
    use crate::causality::context::Context;
    use crate::causality::version::Version;
    use crate::coordinator::request::WriteOptions;
    use crate::names::{BucketName, Key};
    use bytes::Bytes;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn forward(resort: Resort) -> Forward {
        let bucket = BucketName::new("carts").expect("a good name");
        let request = PutRequest {
            options: WriteOptions {
                ack: Some(Ack::Buffered),
                ..WriteOptions::default()
            },
            ..PutRequest::new(
                Key::new(bucket, Bytes::from_static(b"k")).expect("a good key"),
                Context::default(),
                Version::tombstone(0),
            )
        };
        let primaries = vec![node("b"), node("c")];
        Forward::start(ClientId(1), request, primaries, resort, Millis(100))
    }

    fn full() -> Result<PutReply, PutError> {
        Err(PutError::DiskFull("its disk is full".to_owned()))
    }

    fn send(name: &str, is_fallback: bool) -> ForwardStep {
        let to = node(name);
        ForwardStep::Send(Pass { to, is_fallback })
    }

    #[test]
    fn where_every_primary_is_full_others_are_asked_in_their_place_and_the_end_names_the_disks() {
        let resort = Resort::Others(vec![node("d")]);
        let mut forward = forward(resort).for_want_of_room();
        assert_eq!(forward.next("mine".to_owned()), send("b", false));
        assert_eq!(forward.on_reply(&node("b"), full()), send("c", false));
        assert_eq!(
            forward.on_reply(&node("b"), full()),
            ForwardStep::Wait,
            "twice"
        );
        assert_eq!(forward.on_reply(&node("c"), full()), send("d", true));
        let end = forward.on_reply(&node("d"), full());
        assert!(
            matches!(end, ForwardStep::Fail(PutError::DiskFull(_))),
            "{end:?}"
        );
    }

    #[test]
    fn a_put_whose_answer_never_came_is_not_passed_on_however_full_the_others_are() {
        let mut forward = forward(Resort::Others(vec![node("d")])).for_want_of_room();
        forward.next("mine".to_owned());
        let end = forward.on_deadline();
        assert!(matches!(end, ForwardStep::Fail(PutError::Unheard { .. })));
    }
}
