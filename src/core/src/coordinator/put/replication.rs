//! Replicates a locally stored put, counts the acknowledgements and answers the client (Dynamo 4.5, 4.6).
//!
//! Invariant: the client gets one reply; later responses only show which replicas still lack the write.

use super::{Phase, PutCoordinator, PutStep};
use crate::causality::context::Context;
use crate::coordinator::quorum::QuorumState;
use crate::coordinator::quorum::WaitRound;
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::{PutError, PutReply, Resolved, UnknownCause};
use crate::coordinator::warning::Warning;
use crate::names::{Millis, NodeId};
use crate::replica::store::Coordinated;
use bytes::Bytes;

impl PutCoordinator {
    /// The local copy has the write; the replica requests name its recipients.
    pub fn on_stored(&mut self, coordinated: Coordinated, round: WaitRound) {
        self.round = round;
        self.replica_requests = self.tracker.replica_requests();
        self.phase = Phase::Replicating(Box::new(coordinated));
    }

    /// Delays the reply after W acknowledgements until all replicas have responded or the hold time ends. A sloppy put keeps half
    /// of its time for the answer (law 2); a put with PW would rather miss its deadline than be missed by a read.
    pub fn hold(&mut self, now: Millis, hold_ms: u64) {
        let hold_ms = match self.needed().primaries {
            0 => hold_ms.min(self.deadline.since(now) / 2),
            _ => hold_ms,
        };
        self.held_until = Some(now.after(hold_ms));
    }

    /// All replicas were waited for long enough.
    pub(super) fn let_go(&mut self) -> PutStep {
        self.held_until = None;
        match self.tracker.verdict() {
            QuorumState::Reached => self.answer(),
            _ => PutStep::Wait,
        }
    }

    /// What was stored, once it was.
    pub fn stored(&self) -> Option<&Coordinated> {
        match &self.phase {
            Phase::Replicating(coordinated) => Some(coordinated),
            _ => None,
        }
    }

    /// The replicas that the router must send requests to, without duplicates.
    pub fn take_replica_requests(&mut self) -> Vec<ReplicaRequest> {
        std::mem::take(&mut self.replica_requests)
    }

    pub fn on_ack(&mut self, from: &NodeId) -> PutStep {
        let verdict = self.tracker.on_answer(from, true);
        match verdict {
            QuorumState::Reached if self.is_open() && self.held_until.is_none() => self.answer(),
            _ => self.end_if_short(),
        }
    }

    pub fn on_failure(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_failure(from);
        self.on_lost(failed)
    }

    /// A replica is overloaded.
    pub fn on_overloaded(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_overloaded(from);
        self.on_lost(failed)
    }

    /// A replica's disk is full.
    pub fn on_full(&mut self, from: &NodeId) -> PutStep {
        let failed = self.tracker.on_failure(from);
        self.on_short(failed, "the disks of others are full")
    }

    fn on_lost(&mut self, failed: (QuorumState, Option<ReplicaRequest>)) -> PutStep {
        self.on_short(failed, "the others could not be reached")
    }

    fn on_short(
        &mut self,
        (verdict, replica_request): (QuorumState, Option<ReplicaRequest>),
        reason: &'static str,
    ) -> PutStep {
        self.replica_requests.extend(replica_request);
        if verdict == QuorumState::Impossible {
            self.shortage.get_or_insert(reason);
        }
        self.end_if_short()
    }

    /// Ends a put that is short of acknowledgements, or was held, once all contacted replicas have responded.
    fn end_if_short(&mut self) -> PutStep {
        match self.is_open() && self.tracker.is_complete() {
            true if self.held_until.is_some() && self.tracker.verdict() == QuorumState::Reached => {
                self.let_go()
            }
            true => self.end_short(),
            false => PutStep::Wait,
        }
    }

    pub(super) fn end_short(&self) -> PutStep {
        match self.shortage {
            Some(reason) => PutStep::Fail(self.unknown(UnknownCause::Shortage, reason.to_owned())),
            None => PutStep::Wait,
        }
    }

    /// Stored, and the client waits.
    fn is_open(&self) -> bool {
        self.stored().is_some() && self.closes_at.is_none()
    }

    /// The client has its answer; stragglers are waited for until then.
    pub fn on_replied(&mut self, closes_at: Millis) {
        self.closes_at = Some(closes_at);
    }

    /// The client has its answer, and all contacted replicas have responded.
    pub fn is_over(&self) -> bool {
        self.closes_at.is_some() && self.tracker.is_complete()
    }

    /// The primaries for which neither the primary nor a fallback has the write.
    pub fn missing(&self) -> Vec<NodeId> {
        self.tracker.missing()
    }

    /// The nodes that did not answer in time.
    pub fn silent(&self) -> Vec<NodeId> {
        match self.phase {
            Phase::Replicating(_) => self.tracker.silent(),
            _ => Vec::new(),
        }
    }

    pub fn asks(&self, node: &NodeId) -> bool {
        self.stored().is_some() && self.tracker.asks(node)
    }

    fn answer(&mut self) -> PutStep {
        let Phase::Replicating(coordinated) = &self.phase else {
            return PutStep::Wait;
        };
        let object = &coordinated.object;
        let siblings = object.live(self.request.version.written_at_ms).count();
        let dot = coordinated.dot;
        let merged = match &self.resolved {
            Resolved::Merged { .. } => object.version(dot).cloned(),
            Resolved::Single | Resolved::Siblings { .. } => None,
        };
        let stored = merged.as_ref().unwrap_or(&self.request.version);
        let value_bytes = stored.bytes().map_or(0, Bytes::len);
        let mut warnings = Warning::of(&self.properties, value_bytes, siblings);
        warnings.extend(self.refused.take());
        let mut context = self.seen(coordinated);
        context.fastest = Some(self.me.clone());
        // Only a get clears it: covering this write does not cover the one that was omitted before.
        context.omits_own_write = self.request.context.omits_own_write
            || (self.properties.ancestors > 0 && context.count_of(dot.actor) < dot.counter);
        PutStep::Answer(Box::new(PutReply {
            dot,
            context,
            siblings,
            merged,
            resolved: std::mem::replace(&mut self.resolved, Resolved::Single),
            replicas_answered: self.tracker.answered(),
            primaries_answered: self.tracker.primaries_answered(),
            durable_answered: self.tracker.durable_answered(),
            coordinator: self.me.clone(),
            warnings,
        }))
    }

    /// What the client has now seen: what it had seen before, and its own write where a clock can say so.
    ///
    /// Excludes the remaining siblings and the inputs of a merge: a client that builds its next value on its last one, without
    /// looking at the reply, would drop them with the next put.
    fn seen(&self, coordinated: &Coordinated) -> Context {
        let Coordinated { dot, object, .. } = coordinated;
        let mut context = self.request.context.clone();
        if coordinated.replaced.is_some() {
            return context;
        }
        if object.versions().count() == 1 {
            return object.context();
        }
        if context.count_of(dot.actor).checked_add(1) == Some(dot.counter) {
            context.join(&Context::from_clock([(dot.actor, dot.counter)].into_iter()));
        }
        context
    }

    pub(super) fn unknown(&self, cause: UnknownCause, mut reason: String) -> PutError {
        if self.held_until.is_some() && self.tracker.verdict() == QuorumState::Reached {
            reason = format!(
                "a put waits for all replicas while N, R or W of its bucket change, {reason}"
            );
        }
        let pw = self.tracker.needed().primaries;
        if pw > 0 {
            let primaries = self.tracker.primaries_answered();
            reason = format!("{primaries} of {pw} needed primaries did, {reason}");
        }
        let durable = (
            self.tracker.durable_answered(),
            self.tracker.durable_needed(),
        );
        if self.tracker.answered() >= usize::from(self.w()) && durable.0 < durable.1 {
            reason = format!(
                "{} of {} needed durable ones did, {reason}",
                durable.0, durable.1
            );
        }
        PutError::Unknown {
            acknowledged: self.tracker.answered(),
            needed: usize::from(self.w()),
            cause,
            reason,
        }
    }
}
