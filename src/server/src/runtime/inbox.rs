//! What a shard is told by the rest of the node, and the queue in which it waits.
//!
//! Knows nothing of who serves it.
//!
//! Invariant: the queue is bounded; whoever finds it full turns its client away or waits.

use crate::telemetry::traces::Trace;
use rejoin_core::bucket::BucketTable;
use rejoin_core::bucket::removed::RemovedBuckets;
use rejoin_core::coordinator::listing::LiveKeys;
use rejoin_core::coordinator::request::{
    GetError, GetReply, GetRequest, PutError, PutReply, PutRequest,
};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::coordinator::unmerge::{UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::machine::activity::Activity;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::opinions::Suspicion;
use rejoin_core::names::{BucketName, Key, NodeId, RequestId};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::hints::HintBacklog;
use rejoin_core::repair::schedule::{AntiEntropy, ShardShare};
use rejoin_core::repair::tombstone_gc::Reaping;
use rejoin_core::repair::transfer::{Transfer, TransferStage};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::key_range::{KeyRange, Listed};
use rejoin_core::replica::record::{MergeLogEntry, Record};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::change::ChangeId;
use rejoin_core::ring::partition::PartitionId;
use rejoin_core::ring::placement::Placement;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// Inputs that wait for one shard; beyond it clients are turned away and peers wait.
pub const INBOX_MAX: usize = 16 * 1024;

pub type Inbox = mpsc::Sender<Input>;
pub type GetOutcome = Result<Box<GetReply>, GetError>;
pub type ListOutcome = Result<Box<LiveKeys>, GetError>;
pub type UnmergeOutcome = Result<Unmerged, UnmergeError>;
pub type PutOutcome = Result<Box<PutReply>, PutError>;
pub type RestoreOutcome = Result<(), RestoreError>;
/// A node's own record of a key, and what merges on put replaced.
pub type Inspection = Result<(Record, Vec<MergeLogEntry>), StorageError>;

/// What a shard repairs, what it has to move, and what it keeps for others.
pub struct Repairs {
    pub anti_entropy: AntiEntropy,
    pub transfers: Vec<Transfer>,
    pub hints: Vec<HintBacklog>,
    pub reaping: Reaping,
}

/// How far a shard of this node is with something that all nodes have a part in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardProgress {
    /// With a partition of a change of the owners.
    Partition {
        change: ChangeId,
        partition: PartitionId,
        stage: TransferStage,
    },
    /// With a bucket whose N, R or W changed.
    Bucket {
        reported: Reported,
        share: ShardShare,
    },
}

/// What a shard is told by the rest of the node.
pub enum Input {
    Get {
        request: GetRequest,
        timeout_ms: u64,
        reply: oneshot::Sender<GetOutcome>,
        trace: Option<Arc<Trace>>,
    },
    Put {
        request: Box<PutRequest>,
        timeout_ms: u64,
        reply: oneshot::Sender<PutOutcome>,
        trace: Option<Arc<Trace>>,
    },
    List {
        key_range: KeyRange,
        timeout_ms: u64,
        reply: oneshot::Sender<ListOutcome>,
    },
    /// Bring a record of a backup back to its owners.
    Restore {
        saved: Box<BackupRecord>,
        timeout_ms: u64,
        reply: oneshot::Sender<RestoreOutcome>,
    },
    Message {
        from: NodeId,
        message: Message,
        /// Since when it has been under way.
        since: Instant,
        /// What it takes of the room for peers' messages; none for one of this node.
        room: Option<OwnedSemaphorePermit>,
    },
    Answered {
        request_id: RequestId,
        answer: Answer,
    },
    Buckets(Arc<BucketTable>),
    /// These buckets are no more.
    Removed(Arc<RemovedBuckets>),
    /// The connection that this node dialled to a peer came up or broke.
    Peer {
        node: NodeId,
        is_connected: bool,
    },
    Placement(Arc<Placement>),
    Inspect {
        key: Key,
        reply: oneshot::Sender<Inspection>,
    },
    /// Name the keys of your own copies.
    ListOwn {
        key_range: KeyRange,
        reply: oneshot::Sender<Result<Listed, StorageError>>,
    },
    Unmerge {
        request: Box<UnmergeRequest>,
        timeout_ms: u64,
        reply: oneshot::Sender<UnmergeOutcome>,
    },
    Activity(oneshot::Sender<Activity>),
    /// Keys in conflict, by bucket.
    Conflicts(oneshot::Sender<BTreeMap<BucketName, u64>>),
    /// Compare all copies with everybody's, now.
    ExchangeNow,
    /// Look for tombstones that can go, now.
    ReapNow,
    /// Stop moving partitions to other owners, or go on with it.
    Pause(bool),
    Repairs(oneshot::Sender<Repairs>),
    /// The disk has so much room from now on.
    Room(DiskSpace),
    /// Which peers are down in the shard's opinion, and for how long already.
    Opinions(oneshot::Sender<Vec<Suspicion>>),
    /// Which peers the shard suspects, or holds for down.
    Doubted(oneshot::Sender<Vec<NodeId>>),
    /// Whether the shard holds neither copies nor hints.
    HoldsNothing(oneshot::Sender<bool>),
    Stop,
}
