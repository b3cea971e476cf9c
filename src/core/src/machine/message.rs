//! What nodes say to each other about keys.
//!
//! The encoding is `wire`'s. Requests to oneself take the same form (the local copy is asked like a remote
//! one).
//!
//! Invariant: every request but a probe has a reply with its request id, even if only that it got nowhere.

use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::coordinator::replica_slot::Standing;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::names::{Key, NodeId, RequestId};
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::key_range::{KeyRange, Listed};
use crate::replica::record::MergeLogEntry;
use crate::ring::partition::PartitionId;

/// One message between two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    Read {
        request_id: RequestId,
        key: Key,
        /// The receiver stands in for this node: it answers with all that it knows.
        hint_for: Option<NodeId>,
        /// By which the sender knows who keeps the key.
        placement_version: u64,
    },
    ReadReply {
        request_id: RequestId,
        outcome: Result<Object, ReplicaFailure>,
        standing: Standing,
    },
    /// Merge this object into your copy: a replica write or a read repair.
    Write {
        request_id: RequestId,
        key: Key,
        object: Object,
        /// What merges on put replaced under the key, as far as the receiver may lack it.
        replaced: Vec<MergeLogEntry>,
        ack: Ack,
        /// The receiver keeps it for this node (4.6).
        hint_for: Option<NodeId>,
        /// By which the sender knows who keeps the key.
        placement_version: u64,
        /// A client's value, new in the cluster: a receiver whose disk is nearly full leaves it to another.
        is_new: bool,
    },
    WriteReply {
        request_id: RequestId,
        outcome: Result<(), ReplicaFailure>,
    },
    /// Coordinate this put; do not pass it on. In the place of a primary, if the receiver is none and `is_fallback`.
    Forward {
        request_id: RequestId,
        request: Box<PutRequest>,
        /// What is left of the client's deadline.
        timeout_ms: u64,
        is_fallback: bool,
    },
    ForwardReply {
        request_id: RequestId,
        outcome: Result<Box<PutReply>, PutError>,
    },
    /// Name the keys that you hold of this key range.
    List {
        request_id: RequestId,
        key_range: KeyRange,
        /// The receiver stands in for this node: it names all keys that it knows.
        hint_for: Option<NodeId>,
        /// By which the sender knows who keeps the partition.
        placement_version: u64,
    },
    ListReply {
        request_id: RequestId,
        outcome: Result<Listed, ReplicaFailure>,
        standing: Standing,
    },
    /// Are you there? (4.8.3)
    Ping {
        request_id: RequestId,
    },
    Pong {
        request_id: RequestId,
    },
    /// A question about a partition, in buckets that keep `n` copies: do our copies differ?
    Repair {
        request_id: RequestId,
        partition: PartitionId,
        n: u8,
        ask: Box<TreeQuery>,
    },
    Repaired {
        request_id: RequestId,
        answer: Box<TreeAnswer>,
    },
}

/// What decides which shard serves a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route<'a> {
    Key(&'a Key),
    Partition(PartitionId),
}

/// Why a replica did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaFailure {
    #[error("the node cannot be reached")]
    Unreachable,
    #[error("its storage failed: {0}")]
    Storage(String),
    #[error("it keeps no copy of this key")]
    NotKept,
    /// It has too much to do and has done nothing about it; another node may.
    #[error("it is overloaded")]
    Overloaded,
    /// It has no room for it and has done nothing about it; another node may.
    #[error("its disk is full")]
    Full,
}

impl Message {
    /// Where a request has to go; none for a reply.
    pub fn place(&self) -> Option<Route<'_>> {
        match self {
            Self::Repair { partition, .. } => Some(Route::Partition(*partition)),
            Self::List { key_range, .. } => Some(Route::Partition(key_range.partition)),
            _ => self.key().map(Route::Key),
        }
    }

    /// The key of a request that is about one; none for a reply.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Read { key, .. } | Self::Write { key, .. } => Some(key),
            Self::Forward { request, .. } => Some(&request.key),
            Self::ReadReply { .. } | Self::WriteReply { .. } | Self::ForwardReply { .. } => None,
            Self::List { .. } | Self::ListReply { .. } => None,
            Self::Repair { .. } | Self::Repaired { .. } => None,
            Self::Ping { .. } | Self::Pong { .. } => None,
        }
    }

    pub fn request_id(&self) -> RequestId {
        match self {
            Self::Read { request_id, .. } | Self::ReadReply { request_id, .. } => *request_id,
            Self::Write { request_id, .. } | Self::WriteReply { request_id, .. } => *request_id,
            Self::Forward { request_id, .. } | Self::ForwardReply { request_id, .. } => *request_id,
            Self::List { request_id, .. } | Self::ListReply { request_id, .. } => *request_id,
            Self::Repair { request_id, .. } | Self::Repaired { request_id, .. } => *request_id,
            Self::Ping { request_id } | Self::Pong { request_id } => *request_id,
        }
    }

    /// Whether it only says that a request came to nothing.
    pub fn is_failure(&self) -> bool {
        match self {
            Self::ReadReply { outcome, .. } => outcome.is_err(),
            Self::WriteReply { outcome, .. } => outcome.is_err(),
            Self::ListReply { outcome, .. } => outcome.is_err(),
            Self::ForwardReply { outcome, .. } => outcome.is_err(),
            Self::Repaired { answer, .. } => matches!(**answer, TreeAnswer::Refused(_)),
            _ => false,
        }
    }

    /// What the sender is told if the request certainly never left this node.
    pub fn undelivered(&self) -> Option<Message> {
        let request_id = self.request_id();
        match self {
            Self::Read { .. } => Some(Self::ReadReply {
                request_id,
                outcome: Err(ReplicaFailure::Unreachable),
                standing: Standing::Asked,
            }),
            Self::Write { .. } => Some(Self::WriteReply {
                request_id,
                outcome: Err(ReplicaFailure::Unreachable),
            }),
            Self::Forward { .. } => Some(Self::ForwardReply {
                request_id,
                outcome: Err(PutError::NotStored(ReplicaFailure::Unreachable.to_string())),
            }),
            Self::List { .. } => Some(Self::ListReply {
                request_id,
                outcome: Err(ReplicaFailure::Unreachable),
                standing: Standing::Asked,
            }),
            Self::Repair { .. } => Some(Self::Repaired {
                request_id,
                answer: Box::new(TreeAnswer::Refused(TreeRefusal::Unreachable)),
            }),
            Self::ReadReply { .. } | Self::WriteReply { .. } | Self::ForwardReply { .. } => None,
            Self::Repaired { .. } => None,
            Self::ListReply { .. } => None,
            Self::Ping { .. } | Self::Pong { .. } => None, // The next probe will tell.
        }
    }

    /// What the receiver is told in place of a reply that there is no room for; none for one that is small, or means
    /// something whoever hears it.
    pub fn withheld(&self) -> Option<Message> {
        let (request_id, overloaded) = (self.request_id(), ReplicaFailure::Overloaded);
        match self {
            Self::ReadReply { standing, .. } => Some(Self::ReadReply {
                request_id,
                outcome: Err(overloaded),
                standing: *standing,
            }),
            Self::ListReply { standing, .. } => Some(Self::ListReply {
                request_id,
                outcome: Err(overloaded),
                standing: *standing,
            }),
            Self::Repaired { .. } => Some(Self::Repaired {
                request_id,
                answer: Box::new(TreeAnswer::Refused(TreeRefusal::Storage(
                    overloaded.to_string(),
                ))),
            }),
            _ => None,
        }
    }

    /// Bytes that the message takes in a queue, roughly.
    pub fn size_bytes(&self) -> usize {
        let body = match self {
            Self::ReadReply {
                outcome: Ok(object),
                ..
            } => object.size_bytes(),
            Self::Write {
                object, replaced, ..
            } => {
                let kept = replaced.iter().flat_map(|replaced| &replaced.inputs);
                object.size_bytes() + kept.map(|version| version.size_bytes()).sum::<usize>()
            }
            Self::Forward { request, .. } => request.version.size_bytes(),
            Self::List { key_range, .. } => key_range.prefix.len() + key_range.after.len(),
            Self::ListReply {
                outcome: Ok(listed),
                ..
            } => listed.keys.iter().map(|listed| listed.key.len() + 8).sum(),
            Self::Repair { ask, .. } => ask.size_bytes(),
            Self::Repaired { answer, .. } => answer.size_bytes(),
            _ => 0,
        };
        body + self.key().map_or(0, |key| key.bytes().len()) + 128
    }
}
