//! One put or delete, at the node that makes its dot: validate, merge if asked to, store, replicate.
//!
//! Dynamo 4.5, 4.6 (the coordinator writes locally, sends to the others, succeeds after W). After its answer it waits a little
//! for the stragglers, so that missed writes can be stored as hints. The local write is the router's; this machine says when and
//! what.
//!
//! Invariant: before `PutStep::Store` nothing was stored and every error says so; after it every error is `Unknown` (law 8). A
//! plugin that fails costs the merge, never the write (law 1): a guest has a share of the client's time, so that what is left is
//! enough to store and replicate without it.

mod convergence;
pub mod preview;
mod replication;
mod unmerge;
mod validation;

use super::merge::Merge;
use super::quorum::WaitRound;
use super::quorum::{Needed, QuorumState};
use super::quorum_tracker::QuorumTracker;
use super::replica_slot::ReplicaRequest;
use super::request::{PutError, PutReply, PutRequest, Resolved, UnknownCause};
use super::warning::Warning;
use crate::bucket::{Ack, Policy, Properties};
use crate::causality::ancestry::lineage_of;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::names::{ClientId, Key, Millis, NodeId, RequestId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::Question;
use crate::replica::layout::ReplicaRole;
use crate::replica::store::Coordinated;
use crate::replica::store::PendingWrite;

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutStep {
    Wait,
    /// Ask the guest, then call `on_answer`.
    Ask(Box<Question>),
    /// Read the local record and call `on_local`.
    ReadLocal,
    /// Coordinate this version on the local copy and call `on_stored`.
    Store(Box<PendingWrite>),
    Answer(Box<PutReply>),
    Fail(PutError),
    /// The put waits for no more replies.
    Close,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Phase {
    Validating,
    ReadingLocal,
    /// In the merge queue: waits for the result of another put on this node that merges the same key.
    InLine,
    Merging(Merge),
    /// The merged version waits for the bucket's validator.
    ValidatingMerged {
        store: Box<PendingWrite>,
        fuel: u64,
    },
    Storing,
    Replicating(Box<Coordinated>),
    Done,
}

/// A put in flight.
#[derive(Debug)]
pub struct PutCoordinator {
    /// The recipient of the outcome.
    pub origin: PutOrigin,
    pub request: PutRequest,
    pub deadline: Millis,
    /// When a guest was asked, and until when it is waited for.
    slice: (Millis, Millis),
    me: NodeId,
    properties: Properties,
    tracker: QuorumTracker,
    owners: OwnersVersion,
    replica_requests: Vec<ReplicaRequest>,
    /// In which of its roles this node makes the dot.
    place: ReplicaRole,
    round: WaitRound,
    /// Why the quorum cannot be reached any more. Silent replicas still get one wait round: they may have the write, and the
    /// client is told how many have it.
    shortage: Option<&'static str>,
    /// Until when the put waits for all replicas after W acknowledgements: other nodes may read too few replicas to overlap W.
    held_until: Option<Millis>,
    /// The client has its answer; until when stragglers are waited for.
    closes_at: Option<Millis>,
    phase: Phase,
    resolved: Resolved,
    /// The warning from a validator in warn mode.
    refused: Option<Warning>,
}

/// The rules of a put, and the nodes that it goes to.
#[derive(Debug)]
pub struct PutRoute {
    pub properties: Properties,
    pub tracker: QuorumTracker,
    pub owners: OwnersVersion,
    /// The role in which this node makes the dot.
    pub role: ReplicaRole,
}

/// Changes whenever the owners of a key may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnersVersion {
    pub placement_hash: u64,
    pub n: u8,
}

/// Where a put came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutOrigin {
    Client(ClientId),
    /// Forwarded by a node that keeps no copy of the key; it is not forwarded again.
    Forwarded {
        from: NodeId,
        request_id: RequestId,
    },
    /// A background merge of the key's siblings by this node.
    Background(Key),
    /// The undoing of bad merges: it is stored merged, or not at all.
    Unmerge {
        client: ClientId,
        is_whole: bool,
    },
}

impl PutCoordinator {
    /// A put that this node coordinates between now and its deadline.
    pub fn start(
        origin: PutOrigin,
        request: PutRequest,
        me: NodeId,
        route: PutRoute,
        now: Millis,
        deadline: Millis,
    ) -> Self {
        Self {
            origin,
            request,
            deadline,
            slice: (now, deadline),
            me,
            properties: route.properties,
            tracker: route.tracker,
            owners: route.owners,
            replica_requests: Vec::new(),
            place: route.role,
            round: WaitRound::starting(deadline, 0),
            shortage: None,
            held_until: None,
            closes_at: None,
            phase: Phase::Validating,
            resolved: Resolved::Single,
            refused: None,
        }
    }

    fn w(&self) -> u8 {
        self.request.w.unwrap_or(self.properties.w)
    }

    /// The acknowledgement mode required of a replica.
    pub fn ack_of(&self, node: &NodeId) -> Ack {
        self.tracker.ack_of(node)
    }

    /// The first step: deletes carry nothing to validate.
    pub fn begin(&mut self) -> PutStep {
        if self.tracker.verdict() == QuorumState::Impossible {
            return self.fail(PutError::NotStored(self.shortage()));
        }
        match &self.properties.validator {
            Some(binding) if !self.request.version.is_tombstone() => {
                PutStep::Ask(Box::new(self.validation(binding, &self.request.version)))
            }
            _ => self.read_local(),
        }
    }

    /// The acknowledgements that the put needs.
    pub fn needed(&self) -> Needed {
        self.tracker.needed()
    }

    /// Why the quorum cannot be reached.
    fn shortage(&self) -> String {
        let (replicas, w) = (self.tracker.slots(), self.w());
        if replicas < usize::from(w) {
            return format!("the cluster has {replicas} replicas of this key, w is {w}");
        }
        let reachable = self.tracker.primaries_possible();
        let pw = self.tracker.needed().primaries;
        format!("{reachable} of {replicas} primaries can be reached, pw is {pw}")
    }

    fn read_local(&mut self) -> PutStep {
        self.phase = Phase::ReadingLocal;
        PutStep::ReadLocal
    }

    /// Whether the put waits for `on_local`.
    pub fn is_reading_local(&self) -> bool {
        self.phase == Phase::ReadingLocal
    }

    /// With the local object in hand: store as it is, or merge first.
    pub fn on_local(&mut self, local: &Object) -> PutStep {
        if self.is_background() {
            return self.converge(local);
        }
        if self.request.version.is_tombstone() {
            let context = self.delete_context(local);
            return self.store_plain(context);
        }
        self.request.version.lineage =
            lineage_of(&self.request.context, local, self.properties.ancestors);
        let mut uncovered = local.clone();
        uncovered.discard(&self.request.context);
        let now = self.request.version.written_at_ms;
        if !self.properties.merge_on_put || uncovered.live(now).next().is_none() {
            return self.store_plain(self.request.context.clone());
        }
        self.merge(local, &uncovered)
    }

    /// A delete without a context deletes what this node holds; a concurrent write survives it.
    fn delete_context(&self, local: &Object) -> Context {
        if self.request.context.is_absent() {
            local.context()
        } else {
            self.request.context.clone()
        }
    }

    fn merge(&mut self, local: &Object, uncovered: &Object) -> PutStep {
        let PutRequest {
            key,
            context,
            version,
            ..
        } = &self.request;
        let merge = Merge::of(version.clone(), context, local, uncovered)
            .with_ancestors(local, self.properties.ancestors);
        let merge = merge.at(&self.me, self.properties.activation.epoch);
        if let Some(reason) = self.properties.paused() {
            return self.keep_siblings(reason);
        }
        match &self.properties.policy {
            Policy::Siblings => self.store_plain(context.clone()),
            Policy::LastWriteWins => match merge.by_write_time(version.written_at_ms) {
                Some(store) => self.store_merged(store, 0),
                None => self.store_plain(context.clone()),
            },
            Policy::Resolver(binding) => {
                let question = merge.question(key.clone(), binding.clone());
                self.phase = Phase::Merging(merge);
                PutStep::Ask(Box::new(question))
            }
        }
    }

    /// A guest has answered, or failed to.
    pub fn on_answer(&mut self, answer: Answer) -> PutStep {
        match std::mem::replace(&mut self.phase, Phase::Done) {
            Phase::Validating => self.on_judged(answer),
            Phase::Merging(merge) => self.on_merged(merge, answer),
            Phase::ValidatingMerged { store, fuel } => self.on_merged_judged(*store, fuel, answer),
            later => {
                self.phase = later; // It answered after its time.
                PutStep::Wait
            }
        }
    }

    fn on_merged(&mut self, merge: Merge, answer: Answer) -> PutStep {
        let Policy::Resolver(binding) = &self.properties.policy else {
            return self.keep_siblings("the bucket has no resolver".to_owned());
        };
        match merge.by_resolver(answer, binding, self.properties.value_bytes_max) {
            Ok((store, fuel)) => self.check_merged(store, fuel),
            Err(reason) => self.keep_siblings(reason),
        }
    }

    /// The write is kept beside the siblings that it could not be merged with.
    fn keep_siblings(&mut self, reason: String) -> PutStep {
        if self.is_background() || matches!(self.origin, PutOrigin::Unmerge { .. }) {
            return self.fail(PutError::NotStored(reason)); // The stored versions stay.
        }
        self.resolved = Resolved::Siblings { reason };
        self.store_plain(self.request.context.clone())
    }

    fn store_plain(&mut self, context: Context) -> PutStep {
        self.phase = Phase::Storing;
        PutStep::Store(Box::new(PendingWrite {
            context,
            version: self.request.version.clone(),
            merge: None,
        }))
    }

    fn store_merged(&mut self, store: PendingWrite, fuel: u64) -> PutStep {
        let by = store.merge.as_ref().and_then(|merge| merge.merged_by);
        self.resolved = Resolved::Merged { by, fuel };
        self.phase = Phase::Storing;
        PutStep::Store(Box::new(store))
    }

    /// Whether it brings a client's value, rather than a delete or a merge of stored versions.
    pub fn is_new_value(&self) -> bool {
        let is_asked = matches!(
            self.origin,
            PutOrigin::Client(_) | PutOrigin::Forwarded { .. }
        );
        is_asked && !self.request.version.is_tombstone()
    }

    pub fn owners(&self) -> OwnersVersion {
        self.owners
    }

    /// Handles a change of owners before any replica request was sent.
    pub fn reroute(&mut self, tracker: QuorumTracker, owners: OwnersVersion) {
        (self.tracker, self.owners) = (tracker, owners);
    }

    pub fn place(&self) -> &ReplicaRole {
        &self.place
    }

    /// The engine failed half-way: the local copy may have the write.
    pub fn on_maybe_stored(&mut self, reason: String) -> PutStep {
        let error = self.unknown(UnknownCause::Shortage, reason);
        self.fail(error)
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        match &self.phase {
            Phase::Validating | Phase::Merging(_) | Phase::ValidatingMerged { .. } => self.slice.1,
            Phase::InLine => self.slice.1,
            Phase::Replicating(_) => match self.closes_at {
                Some(closes_at) => closes_at,
                None => {
                    let is_worth_it = self.shortage.is_some() || self.tracker.is_worth_waking();
                    let late = Some(self.round.ends_at()).filter(|_| is_worth_it);
                    let wakes = late.into_iter().chain(self.held_until);
                    wakes.fold(self.deadline, Millis::min)
                }
            },
            _ => self.deadline,
        }
    }

    /// Handles a timeout. A late guest cancels the merge; late replicas get fallbacks, and at the deadline the outcome is
    /// unknown.
    pub fn on_timer(&mut self, now: Millis) -> PutStep {
        match &self.phase {
            Phase::Validating | Phase::Merging(_) | Phase::ValidatingMerged { .. } => {
                self.on_late_guest()
            }
            Phase::InLine => self.keep_siblings("other merges took too long".to_owned()),
            Phase::Replicating(_) if self.closes_at.is_some() => PutStep::Close,
            Phase::Replicating(_) if self.held_until.is_some_and(|until| now >= until) => {
                self.let_go()
            }
            Phase::Replicating(_) if self.shortage.is_some() => self.end_short(),
            Phase::Replicating(_) if now < self.deadline => {
                self.round.restart(now);
                self.replica_requests.extend(self.tracker.on_late());
                PutStep::Wait
            }
            Phase::Replicating(_) => {
                let reason = "the deadline passed".to_owned();
                PutStep::Fail(self.unknown(UnknownCause::Deadline, reason))
            }
            Phase::Done => PutStep::Wait,
            _ => self.fail(PutError::too_late()),
        }
    }

    fn fail(&mut self, error: PutError) -> PutStep {
        self.phase = Phase::Done;
        PutStep::Fail(error)
    }
}
