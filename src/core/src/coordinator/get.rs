//! One get: ask the first N healthy nodes, wait for R, merge, let the policy choose, answer, repair stale replicas.
//!
//! Dynamo 4.5, 4.6 and 5 (the state machine of a read, read repair). Stores nothing but what a replica lacks.
//!
//! A hedged get asks only R replicas at first. It asks the others as soon as one is late, fails, or shows that repair may be needed
//! (`docs/design.md#reads`).
//!
//! Invariant: the resolved value goes to the client alone (law 6); a replica is sent stored versions only.

use super::guest_deadline::{out_of_time, read_by};
use super::quorum::QuorumState;
use super::quorum::WaitRound;
use super::quorum_tracker::QuorumTracker;
use super::replica_slot::{ReplicaRequest, Standing};
use super::request::{GetError, GetReply, GetRequest};
use super::shown::{PolicyStep, ShownValues};
use crate::bucket::Properties;
use crate::causality::document;
use crate::causality::object::Object;
use crate::names::{ClientId, Millis, NodeId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};
use crate::reconcile::siblings::Siblings;
use std::collections::BTreeMap;

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GetStep {
    Wait,
    /// Ask the resolver, then call `on_resolved`.
    Reconcile(Box<Question>),
    Answer(Box<GetReply>),
    Fail(GetError),
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Gathering,
    Reconciling {
        siblings: Siblings,
        /// When the resolver was asked, and until when it is waited for.
        slice: (Millis, Millis),
        /// Replicas whose answers are in there, and how many of them are primaries.
        replicas: (usize, usize),
    },
    /// The client has its answer; stragglers may still show that they are stale.
    Answered,
}

/// The reads that a get has not sent, because R others may be enough.
#[derive(Debug)]
struct Hedge {
    held_back: Vec<ReplicaRequest>,
    until: Millis,
}

/// A get in flight.
#[derive(Debug)]
pub struct GetCoordinator {
    pub client: ClientId,
    pub request: GetRequest,
    pub deadline: Millis,
    /// When it began: what had expired then is not shown, and last-write-wins trusts no time that lies far ahead.
    wall_ms: u64,
    properties: Properties,
    tracker: QuorumTracker,
    replica_requests: Vec<ReplicaRequest>,
    hedge: Option<Hedge>,
    round: WaitRound,
    /// What each replica that answered holds.
    replies: BTreeMap<NodeId, Object>,
    /// What the client is shown. Frozen once decided: a reply's context must not cover what came later.
    merged: Object,
    /// The replicas that answered before that, fastest first.
    sources: Vec<NodeId>,
    fastest: Option<NodeId>,
    /// Bytes of the largest of the replies.
    largest: usize,
    /// A replica with the whole partition is among the sources.
    is_confirmed: bool,
    /// From then on, an unconfirmed answer is better than waiting for another zone.
    distant_until: Millis,
    phase: Phase,
}

impl GetCoordinator {
    /// Starts the request with a quorum tracker; each wait round without an answer adds one more node.
    pub fn start(
        client: ClientId,
        request: GetRequest,
        properties: Properties,
        tracker: QuorumTracker,
        round: WaitRound,
        wall_ms: u64,
        deadline: Millis,
    ) -> Self {
        Self {
            client,
            request,
            deadline,
            wall_ms,
            properties,
            replica_requests: tracker.replica_requests(),
            tracker,
            hedge: None,
            round,
            replies: BTreeMap::new(),
            merged: Object::default(),
            sources: Vec::new(),
            fastest: None,
            largest: 0,
            is_confirmed: false,
            distant_until: round.ends_at().after(deadline.since(round.ends_at()) / 2),
            phase: Phase::Gathering,
        }
    }

    /// Asks these nodes again in `on_met` if they could not be reached.
    pub fn awaiting(self, is_awaited: impl Fn(&NodeId) -> bool) -> Self {
        Self {
            tracker: self.tracker.awaiting(is_awaited),
            ..self
        }
    }

    /// Holds back the reads beyond the quorum, at most `until` then. `me` is asked, and the others take turns by `turn`.
    pub fn hedge(&mut self, until: Millis, me: &NodeId, turn: usize) {
        let needed = self.tracker.needed();
        let quorum = usize::from(needed.answers.max(needed.primaries));
        let requests = &mut self.replica_requests;
        if quorum >= requests.len() {
            return;
        }
        requests.sort_by_key(|request| request.to != *me);
        let own = usize::from(requests[0].to == *me);
        let others = &mut requests[own..];
        others.rotate_left(turn % others.len());
        let held_back = requests.split_off(quorum);
        self.hedge = Some(Hedge { held_back, until });
    }

    /// Releases the reads that were held back. Says whether there were any.
    fn ask_all(&mut self) -> bool {
        let Some(hedge) = self.hedge.take() else {
            return false;
        };
        self.replica_requests.extend(hedge.held_back);
        true
    }

    /// The replicas that the router must send requests to, without duplicates. If `first` is among them, it comes alone, and
    /// the others with the next call.
    pub fn take_replica_requests(&mut self, first: &NodeId) -> Vec<ReplicaRequest> {
        self.replica_requests
            .extend(self.tracker.take_further_requests());
        let requests = &mut self.replica_requests;
        match requests.iter().position(|request| request.to == *first) {
            Some(place) => vec![requests.remove(place)],
            None => std::mem::take(requests),
        }
    }

    /// What a replica has said that it holds.
    pub fn reply_of(&self, node: &NodeId) -> Option<&Object> {
        self.replies.get(node)
    }

    /// The estimated bytes of all replies, based on those received; 0: no reply yet.
    pub fn expected_bytes(&self) -> usize {
        self.largest * self.tracker.slots().max(self.replies.len())
    }

    /// The replicas whose answers the client is shown.
    pub fn sources(&self) -> &[NodeId] {
        &self.sources
    }

    /// Fails at once where the cluster is too small for R.
    pub fn check(&self) -> GetStep {
        self.on_verdict(self.tracker.verdict())
    }

    pub fn on_reply(&mut self, from: NodeId, object: Object, standing: Standing) -> GetStep {
        if self.replies.contains_key(&from) || !self.tracker.asks(&from) {
            return GetStep::Wait; // The network delivered it twice.
        }
        let is_unsettled =
            || object.is_empty() || self.replies.values().any(|held| *held != object);
        if self.hedge.is_some() && (standing == Standing::Behind || is_unsettled()) {
            self.ask_all();
        }
        self.fastest.get_or_insert_with(|| from.clone());
        self.largest = self.largest.max(object.size_bytes());
        if self.phase == Phase::Gathering {
            self.merged.sync(object.clone());
            self.sources.push(from.clone());
        }
        let verdict = self.tracker.on_read(&from, standing, !object.is_empty());
        self.replies.insert(from, object);
        self.advance(verdict)
    }

    /// A replica no longer owns the key. Any data that it returns is still merged.
    pub fn on_released(
        &mut self,
        from: &NodeId,
        standing: Standing,
        left: Option<Object>,
    ) -> GetStep {
        self.ask_all();
        let knows = left.as_ref().is_some_and(|object| !object.is_empty());
        if let Some(object) = left.filter(|_| self.tracker.asks(from))
            && self.phase == Phase::Gathering
        {
            self.merged.sync(object);
        }
        let (verdict, replica_request) = self.tracker.on_released(from, standing, knows);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    pub fn on_failure(&mut self, from: &NodeId) -> GetStep {
        self.ask_all();
        let (verdict, replica_request) = self.tracker.on_failure(from);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    /// A replica is overloaded.
    pub fn on_overloaded(&mut self, from: &NodeId) -> GetStep {
        self.ask_all();
        let (verdict, replica_request) = self.tracker.on_overloaded(from);
        self.replica_requests.extend(replica_request);
        self.advance(verdict)
    }

    fn advance(&mut self, verdict: QuorumState) -> GetStep {
        if self.phase != Phase::Gathering {
            return GetStep::Wait; // Decided; the reply only counts for repair.
        }
        match verdict {
            QuorumState::Reached => {
                self.is_confirmed = self.tracker.is_confirmed();
                self.reconcile()
            }
            // Wait one round for silent replicas, because the error tells the client how many have answered.
            QuorumState::Impossible if !self.tracker.is_complete() => GetStep::Wait,
            other => self.on_verdict(other),
        }
    }

    fn on_verdict(&self, verdict: QuorumState) -> GetStep {
        match verdict == QuorumState::Impossible {
            true => GetStep::Fail(GetError::too_few(&self.tracker)),
            false => GetStep::Wait,
        }
    }

    fn reconcile(&mut self) -> GetStep {
        let (binding, siblings) =
            match PolicyStep::new(&self.merged, &self.properties, self.wall_ms) {
                PolicyStep::Show(shown) => return self.answer(shown),
                PolicyStep::Resolve(binding, siblings) => (binding, siblings),
            };
        let question = Question {
            key: self.request.key.clone(),
            binding: binding.clone(),
            ask: Ask::Resolve(siblings.clone()),
        };
        let replicas = self.counted();
        let slice = (self.deadline, self.deadline); // Until `on_asked`.
        self.phase = Phase::Reconciling {
            siblings,
            slice,
            replicas,
        };
        GetStep::Reconcile(Box::new(question))
    }

    pub fn on_resolved(&mut self, answer: Answer) -> GetStep {
        let Phase::Reconciling { siblings, .. } = &self.phase else {
            return GetStep::Wait; // It answered after its time.
        };
        let Some(binding) = self.properties.policy.resolver() else {
            return GetStep::Wait;
        };
        match ShownValues::read(answer, binding, siblings, &self.properties) {
            Ok(shown) => self.answer(shown),
            Err(error) => GetStep::Fail(error),
        }
    }

    /// The resolver was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis) -> Millis {
        let deadline = self.deadline;
        let Some(binding) = self.properties.policy.resolver() else {
            return deadline;
        };
        let Phase::Reconciling {
            siblings, slice, ..
        } = &mut self.phase
        else {
            return deadline;
        };
        let until = read_by(now, deadline, binding, siblings);
        *slice = (now, until);
        until
    }

    fn counted(&self) -> (usize, usize) {
        (self.tracker.answered(), self.tracker.primaries_answered())
    }

    /// When `on_timer` is due, as long as the client has no answer.
    pub fn wakes_at(&self) -> Millis {
        if let (Phase::Gathering, Some(hedge)) = (&self.phase, &self.hedge) {
            return hedge.until.min(self.deadline);
        }
        match &self.phase {
            Phase::Gathering if self.tracker.is_worth_waking() || self.is_short() => {
                self.round.ends_at().min(self.deadline)
            }
            Phase::Reconciling { slice, .. } => slice.1.min(self.deadline),
            _ => self.deadline,
        }
    }

    /// Handles the client's deadline, the end of the hedge or that of a wait round.
    pub fn on_timer(&mut self, now: Millis) -> GetStep {
        if self.phase == Phase::Gathering && self.is_short() {
            return self.on_verdict(QuorumState::Impossible);
        }
        if now >= self.deadline || self.phase != Phase::Gathering {
            return self.on_deadline();
        }
        if now >= self.distant_until && self.tracker.give_up_distant() != QuorumState::Pending {
            return self.advance(self.tracker.verdict());
        }
        self.round.restart(now);
        if !self.ask_all() {
            self.replica_requests.extend(self.tracker.on_late());
        }
        GetStep::Wait
    }

    /// Whether too few can answer.
    fn is_short(&self) -> bool {
        self.tracker.verdict() == QuorumState::Impossible
    }

    /// Handles the first contact with an awaited peer.
    pub fn on_met(&mut self, peer: &NodeId) -> GetStep {
        self.replica_requests.extend(self.tracker.on_met(peer));
        GetStep::Wait
    }

    /// Stops waiting for the first contact with a peer.
    pub fn on_given_up(&mut self, peer: &NodeId) -> GetStep {
        let verdict = self.tracker.on_given_up(peer);
        self.advance(verdict)
    }

    /// Whether a node keeps a copy of what is asked for.
    pub fn is_about(&self, node: &NodeId) -> bool {
        self.tracker.is_primary(node)
    }

    /// The nodes that did not answer in time.
    pub fn silent(&self) -> Vec<NodeId> {
        match self.hedge {
            Some(_) => Vec::new(), // No round has passed, and not all were asked.
            None => self.tracker.silent(),
        }
    }

    pub fn asks(&self, node: &NodeId) -> bool {
        self.tracker.asks(node)
    }

    /// Handles the client's or the resolver's deadline.
    fn on_deadline(&mut self) -> GetStep {
        match &self.phase {
            Phase::Gathering => GetStep::Fail(GetError::deadline(&self.tracker)),
            Phase::Reconciling { slice, .. } => match self.properties.policy.resolver() {
                Some(binding) => self.on_resolved(Answer::Failed(out_of_time(binding, *slice))),
                None => GetStep::Wait,
            },
            Phase::Answered => GetStep::Wait,
        }
    }

    fn answer(&mut self, shown: ShownValues) -> GetStep {
        let ShownValues { versions, resolved } = shown;
        let (replicas, primaries) = match std::mem::replace(&mut self.phase, Phase::Answered) {
            Phase::Reconciling { replicas, .. } => replicas,
            Phase::Gathering | Phase::Answered => self.counted(),
        };
        let mut context = document::context_of(&self.merged, &versions);
        context.fastest = self.fastest.clone();
        let siblings = self.merged.versions();
        GetStep::Answer(Box::new(GetReply {
            // A fallback's state may have nothing but the operations that it has taken itself.
            is_unconfirmed: !self.is_confirmed
                && (versions.is_empty() || self.properties.is_typed()),
            versions,
            resolved,
            context,
            siblings: siblings
                .map(|(dot, version)| (dot, version.clone()))
                .collect(),
            replicas_answered: replicas,
            primaries_answered: primaries,
            zones: Vec::new(), // The router knows them.
        }))
    }

    /// What the replicas have sent so far, how many they are, and how many of them are primaries.
    pub fn gathered(&self) -> (&Object, usize, usize) {
        let (replicas, primaries) = self.counted();
        (&self.merged, replicas.max(self.sources.len()), primaries)
    }

    pub fn is_confirmed(&self) -> bool {
        self.tracker.is_confirmed()
    }

    pub fn is_answered(&self) -> bool {
        self.phase == Phase::Answered
    }

    /// Whether all contacted nodes have responded.
    pub fn is_complete(&self) -> bool {
        self.phase == Phase::Answered && (self.hedge.is_some() || self.tracker.is_complete())
    }

    /// The stale primaries, and the merged object to repair them with.
    ///
    /// A repair is a merge like any other write: on an equal state it changes nothing (5, read repair).
    pub fn stale(&self) -> (Vec<NodeId>, Object) {
        if self.replies.values().all(|held| *held == self.merged) {
            return (Vec::new(), Object::default()); // By far the most common case.
        }
        let mut gathered = self.merged.clone();
        for held in self.replies.values() {
            gathered.sync(held.clone());
        }
        // A fallback has no replica of its own to repair.
        let lacks =
            |(node, held): &(&NodeId, &Object)| self.tracker.is_primary(node) && **held != gathered;
        let stale = self
            .replies
            .iter()
            .filter(lacks)
            .map(|(node, _)| node.clone());
        (stale.collect(), gathered)
    }
}
