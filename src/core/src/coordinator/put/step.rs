//! What passes between a write's coordinator and the router: the request and its route, the local copy, and the steps.
//!
//! Data only.

use super::receipts::RecentReceipts;
use crate::bucket::Properties;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::coordinator::scope::ScopeKind;
use crate::names::{ClientId, Key, Millis, NodeId, Now, RequestId};
use crate::reconcile::question::Question;
use crate::replica::layout::ReplicaRole;
use crate::replica::store::PendingWrite;

/// What the router has to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutStep {
    Wait,
    /// Ask the guest, then call `on_answer`.
    Ask(Box<Question>),
    /// Read other replicas, sync them into the local copy, and call `on_replicas`.
    ReadReplicas(ReadPurpose),
    /// Read the local record and call `on_local`.
    ReadLocal,
    /// Coordinate this version on the local copy, and replicate it.
    Store(Box<PendingWrite>),
    /// The request was stored before, under this dot: replicate the local copy as it is.
    Resend(Dot),
    /// Enough replicas have it: call `conclude`.
    Answer,
    Fail(PutError),
    /// The put waits for no more replies.
    Close,
}

/// Why a write reads the other replicas. No node can tell by itself whether it has missed a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPurpose {
    Condition,
    /// The validator must see the previous value, from R primaries.
    Previous,
    /// What it stores depends on the key's latest state.
    Latest,
    /// The same, but only if the local copy has a value to merge with.
    Merge,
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
    pub recent: &'a RecentReceipts,
    pub now: Now,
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
    /// A background merge of the key's siblings by this node.
    Background(Key),
    /// The undoing of bad merges: it is stored merged, or not at all.
    Unmerge {
        client: ClientId,
        is_whole: bool,
        /// A dry run, which only asks the plugins.
        is_trial: bool,
    },
}

/// How a write ended, for its origin.
pub type PutConclusion = (PutOrigin, Result<Box<PutReply>, PutError>);

impl PutOrigin {
    /// Whether a client sent the write; otherwise it only merges stored versions.
    pub(super) fn is_client(&self) -> bool {
        matches!(self, Self::Client(_) | Self::Forwarded { .. })
    }
}
