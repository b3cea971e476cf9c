//! The inputs that the rest of the node sends to a shard, and their queue.
//!
//! Does not depend on the shard that reads the queue.
//!
//! Invariant: the queue is bounded; a sender that finds it full refuses its client's request or waits.

use crate::telemetry::traces::Trace;
use bytes::Bytes;
use rejoin_core::bucket::BucketTable;
use rejoin_core::bucket::removed::RemovedBuckets;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::listing::LiveKeys;
use rejoin_core::coordinator::request::{
    GetError, GetReply, GetRequest, PutError, PutReply, PutRequest, ReadOptions,
};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::coordinator::scan::{ScanRequest, ScannedPage};
use rejoin_core::coordinator::unmerge::{UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::health::Health;
use rejoin_core::machine::activity::Activity;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::opinions::Suspicion;
use rejoin_core::names::{BucketName, Digest, Key, Millis, NodeId, QuestionNumber, RequestId};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::hash_trees::Verification;
use rejoin_core::repair::hints::HintBacklog;
use rejoin_core::repair::key_ranges::KeySpan;
use rejoin_core::repair::schedule::{AntiEntropy, ShardShare};
use rejoin_core::repair::tombstone_gc::Reaping;
use rejoin_core::repair::transfer::{Transfer, TransferStage};
use rejoin_core::repair::zone_lag::ZoneLag;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::candidates::RemovalCandidate;
use rejoin_core::replica::change_journal::entry::JournalHeads;
use rejoin_core::replica::disk_space::{DiskReport, DiskSpace};
use rejoin_core::replica::key_range::{KeyRange, Listed};
use rejoin_core::replica::record::{MergeLogEntry, Record};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::replica::usage::UsageTable;
use rejoin_core::ring::change::ChangeId;
use rejoin_core::ring::partition::PartitionId;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::refill::Refilled;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

/// The most inputs queued for one shard; beyond it clients are refused and peers wait.
pub const INBOX_MAX: usize = 16 * 1024;

pub type Inbox = mpsc::Sender<Input>;
pub type GetOutcome = Result<Box<GetReply>, GetError>;
pub type ListOutcome = Result<Box<LiveKeys>, GetError>;
pub type ScanOutcome = Result<Box<ScannedPage>, GetError>;
pub type FeedOutcome = Result<Box<FeedPage>, GetError>;
pub type UnmergeOutcome = Result<Unmerged, UnmergeError>;
pub type PutOutcome = Result<Box<PutReply>, PutError>;
pub type RestoreOutcome = Result<(), RestoreError>;
/// A node's own record of a key, and its merge log entries.
pub type Inspection = Result<(Record, Vec<MergeLogEntry>), StorageError>;

/// A shard's repairs, pending transfers and hints.
pub struct Repairs {
    pub anti_entropy: AntiEntropy,
    pub transfers: Vec<Transfer>,
    pub hints: Vec<HintBacklog>,
    pub reaping: Reaping,
    pub zone_lags: Vec<ZoneLag>,
}

/// The progress of one of this node's shards on a cluster-wide change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShardProgress {
    Refilled(Refilled),
    /// Progress on a partition whose owners change.
    Partition {
        change: ChangeId,
        partition: PartitionId,
        stage: TransferStage,
    },
    /// Progress on a bucket whose N, R or W changed.
    Bucket {
        reported: Reported,
        share: ShardShare,
    },
}

/// An input to a shard from the rest of the node.
pub enum Input {
    Get {
        request: GetRequest,
        timeout_ms: u64,
        /// When the timeout began.
        since: Instant,
        reply: oneshot::Sender<GetOutcome>,
        trace: Option<Arc<Trace>>,
    },
    Put {
        request: Box<PutRequest>,
        timeout_ms: u64,
        /// When the timeout began.
        since: Instant,
        reply: oneshot::Sender<PutOutcome>,
        trace: Option<Arc<Trace>>,
    },
    List {
        key_range: KeyRange,
        options: ReadOptions,
        timeout_ms: u64,
        /// When the timeout began.
        since: Instant,
        reply: oneshot::Sender<ListOutcome>,
    },
    Scan {
        request: Box<ScanRequest>,
        timeout_ms: u64,
        /// When the timeout began.
        since: Instant,
        reply: oneshot::Sender<ScanOutcome>,
        trace: Option<Arc<Trace>>,
    },
    Feed {
        request: Box<FeedRequest>,
        timeout_ms: u64,
        /// When the timeout began.
        since: Instant,
        reply: oneshot::Sender<FeedOutcome>,
    },
    /// The bucket with this stored name has a watcher.
    Watched(BucketName),
    /// The shard's incarnation, and the ends of its journals of the bucket with this stored name.
    OpenJournals {
        bucket: BucketName,
        reply: oneshot::Sender<(u64, JournalHeads)>,
    },
    /// Restore backup records to their owners.
    Restore {
        saved: Vec<BackupRecord>,
        timeout_ms: u64,
        reply: oneshot::Sender<RestoreOutcome>,
    },
    Message {
        from: NodeId,
        message: Message,
        /// Since when it has been under way.
        since: Instant,
        /// Its share of the budget for peer messages; `None` for a message from this node.
        room: Option<OwnedSemaphorePermit>,
    },
    Answered {
        request_id: RequestId,
        number: QuestionNumber,
        answer: Answer,
    },
    /// These buckets were removed.
    Removed(Arc<RemovedBuckets>),
    /// The connection that this node dialled to a peer came up or broke.
    Peer {
        node: NodeId,
        is_connected: bool,
    },
    View {
        placement: Arc<Placement>,
        buckets: Arc<BucketTable>,
    },
    Inspect {
        key: Key,
        reply: oneshot::Sender<Inspection>,
    },
    /// List the keys in the shard's own replicas.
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
    Usage(oneshot::Sender<UsageTable>),
    /// This record of a bucket that has lost against another of its name is now stored in the winner.
    Moved {
        key: Key,
        object: Object,
    },
    /// Keys in conflict, by bucket.
    Conflicts(oneshot::Sender<BTreeMap<BucketName, u64>>),
    /// Compare all replicas with the other nodes now.
    ExchangeNow,
    /// Run tombstone garbage collection now.
    ReapNow,
    /// The engine found the item under this storage key damaged.
    Damaged(Bytes),
    /// For how many milliseconds the oldest read of the disk has been running.
    ReadAge(oneshot::Sender<u64>),
    /// A scrub found this entry damaged.
    Reindex(RemovalCandidate),
    /// A scrub has read the records of this span.
    VerifyTrees {
        partition: PartitionId,
        span: Box<KeySpan>,
        reply: oneshot::Sender<Result<Verification, StorageError>>,
    },
    /// Pause or resume partition transfers.
    Pause(bool),
    Repairs(oneshot::Sender<Repairs>),
    /// All nodes remember a mark that the disk made at this time.
    Witnessed(Millis),
    /// These requests to a peer, or its replies, are still crossing the link.
    InTransit {
        peer: NodeId,
        requests: Vec<RequestId>,
    },
    /// The new level of disk space.
    Room(DiskSpace),
    /// The plugins that this node can run now.
    PluginsReady(BTreeSet<Digest>),
    /// What the disk watcher has measured.
    Disk(DiskReport),
    /// The shard's own health under this node's name, and the peers that it finds sick.
    Health(oneshot::Sender<Vec<(NodeId, Health)>>),
    /// Which peers are down in the shard's opinion, and for how long already.
    Opinions(oneshot::Sender<Vec<Suspicion>>),
    /// Which peers the shard suspects or considers down.
    Doubted(oneshot::Sender<Vec<NodeId>>),
    /// Whether the shard holds neither replicas nor hints.
    HoldsNothing(oneshot::Sender<bool>),
    Stop,
}
