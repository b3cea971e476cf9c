//! The messages that nodes exchange about keys.
//!
//! The encoding is `wire`'s. Requests to oneself take the same form (the local copy is asked like a remote
//! one).
//!
//! Invariant: every request but a probe has a reply with its request id, even if it only reports a failed delivery.

use crate::bucket::Ack;
use crate::causality::object::{ClockHash, Object};
use crate::coordinator::feed::query::{FeedQuery, JournalAnswer};
use crate::coordinator::put::tokens::offer::{Offer, OfferRefusal};
use crate::coordinator::put::votes::exchange::{VoteAnswer, VoteRequest};
use crate::coordinator::replica_slot::Standing;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::coordinator::scan::query::{ScanAnswer, ScanQuery};
use crate::health::Health;
use crate::names::{Key, NodeId, RequestId};
use crate::repair::admission::ClientWork;
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::change_journal::topic::FeedTopic;
use crate::replica::key_range::{KeyRange, Listed};
use crate::replica::record::MergeLogEntry;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;

/// One message between two nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    Read {
        request_id: RequestId,
        key: Key,
        /// The receiver is a fallback for the named node: it answers with all that it knows.
        hint_for: Option<NodeId>,
        /// The precedence of the placement that the sender used to find the replicas.
        placement_version: u64,
        /// The object that the sender holds itself, which need not be sent back.
        known: Option<ClockHash>,
    },
    ReadReply {
        request_id: RequestId,
        outcome: Result<Object, ReplicaFailure>,
        standing: Standing,
    },
    /// Stands for a `ReadReply` with the `known` object and `Standing::Asked`.
    ReadMatch { request_id: RequestId },
    /// Merge this object into the receiver's replica: a replica write or a read repair.
    Write {
        request_id: RequestId,
        key: Key,
        object: Object,
        /// The key's merge log entries that the receiver may lack.
        replaced: Vec<MergeLogEntry>,
        ack: Ack,
        /// The receiver keeps it as a hint for the named node (4.6).
        hint_for: Option<NodeId>,
        /// The precedence of the placement that the sender used to find the replicas.
        placement_version: u64,
        /// The write carries a new client value. A receiver whose disk is nearly full refuses it, so that another node takes it.
        is_new: bool,
        /// The receiver gets the only copy for its zone, and sends it to the other primaries there.
        passes_on: bool,
        /// The sender has kept the write as a hint.
        is_from_hint: bool,
        /// The sender has not stored the object, and the receiver does so only on these terms.
        offer: Option<Box<Offer>>,
    },
    /// A refusal takes the place of the `WriteReply`. Without one, the offer is accepted, and the `WriteReply` follows the sync.
    OfferReply {
        request_id: RequestId,
        refusal: Option<Box<OfferRefusal>>,
    },
    WriteReply {
        request_id: RequestId,
        outcome: Result<(), ReplicaFailure>,
    },
    /// A step of the vote on a key's guarded writes.
    Vote {
        request_id: RequestId,
        key: Key,
        /// The precedence of the placement that the sender used to find the voters.
        placement_version: u64,
        request: Box<VoteRequest>,
    },
    VoteReply {
        request_id: RequestId,
        outcome: Result<Box<VoteAnswer>, ReplicaFailure>,
    },
    /// Coordinate this put; do not forward it. With `is_fallback`, a receiver that is not a primary coordinates as a fallback,
    /// and a sick one does not yield.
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
    /// Requests the receiver's keys in this key range.
    List {
        request_id: RequestId,
        key_range: KeyRange,
        /// The receiver is a fallback for the named node: it names all keys that it knows.
        hint_for: Option<NodeId>,
        /// The precedence of the placement that the sender used to find the replicas.
        placement_version: u64,
    },
    ListReply {
        request_id: RequestId,
        outcome: Result<Listed, ReplicaFailure>,
        standing: Standing,
    },
    /// Requests the first keys of a span in some partitions. The shell splits it among the shards that serve them.
    Scan {
        request_id: RequestId,
        query: Box<ScanQuery>,
    },
    /// One shard's answer. A failure stands for all partitions that its node has not answered for.
    ScanReply {
        request_id: RequestId,
        outcome: Result<Box<ScanAnswer>, ReplicaFailure>,
    },
    /// Asks about the journals of some partitions. It is split and answered like a `Scan`.
    Feed {
        request_id: RequestId,
        query: Box<FeedQuery>,
    },
    FeedReply {
        request_id: RequestId,
        outcome: Result<Vec<JournalAnswer>, ReplicaFailure>,
    },
    /// A record of the topic has changed since the `Feed` that asked to be told.
    FeedChanged {
        request_id: RequestId,
        topic: FeedTopic,
    },
    /// A probe of the failure detector (4.8.3).
    Ping { request_id: RequestId },
    /// A sick shard also sends one, now and then, beside its reply to any other request.
    Pong {
        request_id: RequestId,
        health: Health,
    },
    /// A query to compare the replicas of a partition, for buckets that keep `n` copies.
    Repair {
        request_id: RequestId,
        partition: PartitionId,
        n: Replicas,
        ask: Box<TreeQuery>,
    },
    Repaired {
        request_id: RequestId,
        answer: Box<TreeAnswer>,
        /// How much the sender has of the partition.
        holding: Holding,
    },
}

/// What a [`Message::Write`] asks to be stored, whoever receives it.
#[derive(Debug, Clone)]
pub struct ReplicaWrite {
    pub key: Key,
    pub object: Object,
    pub replaced: Vec<MergeLogEntry>,
    pub ack: Ack,
    pub is_new: bool,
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
    /// The replica is overloaded and did not process the request; another node may.
    #[error("it is overloaded")]
    Overloaded,
    /// The replica's disk is full and it did not process the request; another node may.
    #[error("its disk is full")]
    Full,
}

impl Message {
    /// Where a request has to go; none for a reply.
    pub fn place(&self) -> Option<Route<'_>> {
        match self {
            Self::Repair { partition, .. } => Some(Route::Partition(*partition)),
            Self::List { key_range, .. } => Some(Route::Partition(key_range.partition)),
            Self::Scan { query, .. } => Some(Route::Partition(query.parts.first()?.partition)),
            Self::Feed { query, .. } => Some(Route::Partition(query.parts.first()?.partition)),
            _ => self.key().map(Route::Key),
        }
    }

    /// The key of a request that is about one; none for a reply.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Read { key, .. } | Self::Write { key, .. } | Self::Vote { key, .. } => Some(key),
            Self::VoteReply { .. } => None,
            Self::Forward { request, .. } => Some(&request.key),
            Self::ReadReply { .. } | Self::WriteReply { .. } | Self::ForwardReply { .. } => None,
            Self::List { .. } | Self::ListReply { .. } | Self::OfferReply { .. } => None,
            Self::Scan { .. } | Self::ScanReply { .. } => None,
            Self::Feed { .. } | Self::FeedReply { .. } | Self::FeedChanged { .. } => None,
            Self::Repair { .. } | Self::Repaired { .. } => None,
            Self::Ping { .. } | Self::Pong { .. } | Self::ReadMatch { .. } => None,
        }
    }

    pub fn request_id(&self) -> RequestId {
        match self {
            Self::Read { request_id, .. } | Self::ReadReply { request_id, .. } => *request_id,
            Self::Write { request_id, .. } | Self::WriteReply { request_id, .. } => *request_id,
            Self::Forward { request_id, .. } | Self::ForwardReply { request_id, .. } => *request_id,
            Self::List { request_id, .. } | Self::ListReply { request_id, .. } => *request_id,
            Self::Repair { request_id, .. } | Self::Repaired { request_id, .. } => *request_id,
            Self::Scan { request_id, .. } | Self::ScanReply { request_id, .. } => *request_id,
            Self::Feed { request_id, .. } | Self::FeedReply { request_id, .. } => *request_id,
            Self::ReadMatch { request_id } | Self::FeedChanged { request_id, .. } => *request_id,
            Self::OfferReply { request_id, .. } => *request_id,
            Self::Vote { request_id, .. } | Self::VoteReply { request_id, .. } => *request_id,
            Self::Ping { request_id } | Self::Pong { request_id, .. } => *request_id,
        }
    }

    /// What it does for a waiting client; none for replies and repairs.
    pub fn client_work(&self) -> Option<ClientWork> {
        match self {
            Self::Read { .. } => Some(ClientWork::Read),
            Self::Vote { request, .. } => request.is_prepare().then_some(ClientWork::Read),
            Self::Write { is_new: true, .. } | Self::Forward { .. } => Some(ClientWork::Write),
            _ => None,
        }
    }

    /// Whether a client may be waiting for its reply.
    pub fn is_urgent_request(&self) -> bool {
        self.place().is_some() && !matches!(self, Self::Repair { .. })
    }

    /// Whether it only says that a request failed.
    pub fn is_failure(&self) -> bool {
        match self {
            Self::ReadReply { outcome, .. } => outcome.is_err(),
            Self::WriteReply { outcome, .. } => outcome.is_err(),
            Self::VoteReply { outcome, .. } => outcome.is_err(),
            Self::ListReply { outcome, .. } => outcome.is_err(),
            Self::ScanReply { outcome, .. } => outcome.is_err(),
            Self::FeedReply { outcome, .. } => outcome.is_err(),
            Self::ForwardReply { outcome, .. } => outcome.is_err(),
            Self::Repaired { answer, .. } => matches!(**answer, TreeAnswer::Refused(_)),
            _ => false,
        }
    }

    /// What the sender is told if the request certainly never left this node.
    pub fn undelivered(&self) -> Option<Message> {
        self.refusal(ReplicaFailure::Unreachable)
    }

    /// The reply to a request that was not served.
    pub fn refusal(&self, failure: ReplicaFailure) -> Option<Message> {
        let request_id = self.request_id();
        match self {
            Self::Read { .. } => Some(Self::ReadReply {
                request_id,
                outcome: Err(failure),
                standing: Standing::Asked,
            }),
            Self::Write { .. } => Some(Self::WriteReply {
                request_id,
                outcome: Err(failure),
            }),
            Self::Vote { .. } => Some(Self::VoteReply {
                request_id,
                outcome: Err(failure),
            }),
            Self::Forward { .. } => Some(Self::ForwardReply {
                request_id,
                outcome: Err(PutError::NotStored(failure.to_string())),
            }),
            Self::List { .. } => Some(Self::ListReply {
                request_id,
                outcome: Err(failure),
                standing: Standing::Asked,
            }),
            Self::Scan { .. } => Some(Self::ScanReply {
                request_id,
                outcome: Err(failure),
            }),
            Self::Feed { .. } => Some(Self::FeedReply {
                request_id,
                outcome: Err(failure),
            }),
            Self::Repair { .. } => Some(Self::Repaired {
                request_id,
                holding: Holding::default(),
                answer: Box::new(TreeAnswer::Refused(match failure {
                    ReplicaFailure::Unreachable => TreeRefusal::Unreachable,
                    ReplicaFailure::Storage(why) => TreeRefusal::Storage(why),
                    other => TreeRefusal::Storage(other.to_string()),
                })),
            }),
            Self::ReadReply { .. } | Self::WriteReply { .. } | Self::ForwardReply { .. } => None,
            Self::Repaired { .. } | Self::FeedReply { .. } | Self::FeedChanged { .. } => None,
            Self::ListReply { .. } | Self::ScanReply { .. } | Self::ReadMatch { .. } => None,
            Self::OfferReply { .. } | Self::VoteReply { .. } => None,
            Self::Ping { .. } | Self::Pong { .. } => None, // The next probe will tell.
        }
    }

    /// The substitute for a reply that does not fit in the queue; none if the reply is small or matters to any receiver.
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
            Self::VoteReply { .. } => Some(Self::VoteReply {
                request_id,
                outcome: Err(overloaded),
            }),
            Self::ScanReply { .. } => Some(Self::ScanReply {
                request_id,
                outcome: Err(overloaded),
            }),
            Self::FeedReply { .. } => Some(Self::FeedReply {
                request_id,
                outcome: Err(overloaded),
            }),
            Self::Repaired { .. } => Some(Self::Repaired {
                request_id,
                holding: Holding::default(),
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
            Self::OfferReply {
                refusal: Some(refusal),
                ..
            } => refusal.object.size_bytes(),
            Self::Vote { request, .. } => request.size_bytes(),
            Self::VoteReply {
                outcome: Ok(answer),
                ..
            } => answer.size_bytes(),
            Self::Forward { request, .. } => request.version.size_bytes(),
            Self::ForwardReply {
                outcome: Ok(reply), ..
            } => {
                let versions = reply.merged.iter().chain(&reply.view);
                versions.map(|version| version.size_bytes()).sum()
            }
            Self::List { key_range, .. } => key_range.prefix.len() + key_range.after.len(),
            Self::ListReply {
                outcome: Ok(listed),
                ..
            } => listed.keys.iter().map(|listed| listed.key.len() + 8).sum(),
            Self::Scan { query, .. } => query.size_bytes(),
            Self::ScanReply {
                outcome: Ok(answer),
                ..
            } => answer.size_bytes(),
            Self::Feed { query, .. } => query.size_bytes(),
            Self::FeedReply {
                outcome: Ok(parts), ..
            } => parts.iter().map(JournalAnswer::size_bytes).sum(),
            Self::Repair { ask, .. } => ask.size_bytes(),
            Self::Repaired { answer, .. } => answer.size_bytes(),
            _ => 0,
        };
        body + self.key().map_or(0, |key| key.bytes().len()) + 128
    }
}
