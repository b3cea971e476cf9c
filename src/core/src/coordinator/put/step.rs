//! What passes between a write's coordinator and the router: the request and its route, the local copy, and the steps.
//!
//! Data only, apart from the search for a request's earlier attempt.

use super::answers::FirstAnswer;
use super::receipts::RecentReceipts;
use super::tokens::backings::Backings;
use crate::bucket::Properties;
use crate::bucket::activation::Blame;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::ordinals::VoteOrder;
use crate::causality::trail::Receipt;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::coordinator::scope::ScopeKind;
use crate::coordinator::unmerge::Effort;
use crate::names::{ClientId, Millis, NodeId, Now, QuestionNumber, RequestId};
use crate::reconcile::question::{Question, Sender};
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use crate::replica::store::PendingWrite;

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutStep {
    Wait,
    /// Ask the plugin, then call `on_answer` with this number.
    Ask {
        number: QuestionNumber,
        question: Box<Question>,
        /// Who bears a failure of the plugin on this input.
        sender: Option<Sender>,
        until: Millis,
    },
    /// Read other replicas, sync them into the local copy, and call `on_replicas`.
    ReadReplicas(ReadPurpose),
    /// Read the local record and call `on_local`.
    ReadLocal,
    /// Coordinate this version on the local copy, and replicate it.
    Store(Box<PendingWrite>),
    /// The request was stored before, under this dot: replicate the local copy as it is.
    Resend(Dot),
    /// Nothing was stored, and what the put has worked out may be outdated: open its writes anew.
    StartOver,
    /// Enough replicas have it, or an unmerge has nothing to store: call `conclude`.
    Answer,
    Fail(PutError),
    /// The put waits for no more replies.
    Close,
}

/// Why a write reads the other replicas. No node can tell by itself whether it has missed a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPurpose {
    /// It is guarded. The voters' promises bring their copies, so it reads only what its zone may have missed.
    Vote,
    /// This and the next take the place of a vote beside the previous release.
    Condition,
    /// The validator must see the previous value, from R primaries.
    Previous,
    /// What it stores depends on the key's latest state.
    Latest,
    /// The same, but only if the local copy has a value to merge with.
    Merge,
    /// It must not miss a write that any primary has.
    Unmerge,
    /// A save waits for writes that this node lacks, and wants to know whether any primary has them. It can go on without.
    Missing,
}

/// A request, with the recipient of its outcome.
#[derive(Debug, Clone)]
pub struct ClientWrite {
    pub origin: PutOrigin,
    pub request: PutRequest,
    pub deadline: Millis,
}

/// What this node has of a key.
#[derive(Debug, Clone, Copy)]
pub struct LocalCopy<'a> {
    pub object: &'a Object,
    /// The merge log, which is read only for an unmerge.
    pub retained: &'a [MergeLogEntry],
    /// The receipts that the key's voters have found.
    pub kept: &'a [Receipt],
    pub recent: &'a RecentReceipts,
    pub backings: &'a Backings,
    pub now: Now,
    /// For how long a tombstone stays at least.
    pub horizon_ms: u64,
}

impl LocalCopy<'_> {
    /// The dot under which this request went into the object, if its token or its id shows that it did.
    pub(super) fn earlier_dot(&self, request: &PutRequest) -> Result<Option<Dot>, PutError> {
        match self.backings.find(request, self.object)? {
            None => self.recent.find(request, self.object, self.kept),
            found => Ok(found),
        }
    }

    /// What an operation with that dot was told, if that is remembered.
    pub(super) fn first_answer(&self, request: &PutRequest, dot: Dot) -> Option<Box<FirstAnswer>> {
        match self.backings.of(request) {
            Some(backing) => backing.claim.answer.clone(),
            None => self.recent.answer(request.tag()?, dot),
        }
    }
}

/// The rules of a put, and the nodes that it goes to.
#[derive(Debug)]
pub struct PutRoute {
    pub properties: Properties,
    pub tracker: QuorumTracker,
    pub owners: OwnersVersion,
    /// Zones that must acknowledge; 0: any.
    pub write_zones: u8,
    /// The role in which this node makes the dot.
    pub role: ReplicaRole,
    /// The order that the write joins if it is guarded.
    pub order: VoteOrder,
}

/// Changes whenever the owners of a key may have changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwnersVersion {
    pub placement_hash: u64,
    pub kind: ScopeKind,
}

/// Where a put came from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutOrigin {
    Client(ClientId),
    /// Forwarded by another node; it is not forwarded again.
    Forwarded {
        from: NodeId,
        request_id: RequestId,
    },
    /// An operator undoes the merges of a bad resolver.
    Unmerge {
        client: ClientId,
        blame: Box<Blame>,
        effort: Effort,
    },
}

/// How a write ended, for its origin.
pub type PutConclusion = (PutOrigin, Result<Box<PutReply>, PutError>);

/// How many of a key's primaries have answered a read for writes that the coordinator lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PrimariesHeard {
    Few,
    /// A majority, and so many that no write quorum fits among the others. A document that they all lack is gone.
    Most,
    All,
}
