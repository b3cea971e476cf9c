//! The input events of a shard.

use super::message::Message;
use crate::bucket::BucketTable;
use crate::bucket::removed::RemovedBuckets;
use crate::coordinator::feed::FeedRequest;
use crate::coordinator::request::{GetRequest, PutRequest, ReadOptions};
use crate::coordinator::scan::ScanRequest;
use crate::coordinator::unmerge::UnmergeRequest;
use crate::names::{BucketName, ClientId, Digest, Millis, NodeId, QuestionNumber, RequestId};
use crate::reconcile::answer::Answer;
use crate::repair::admission::ClientWork;
use crate::repair::settings::RepairSettings;
use crate::replica::backup_record::BackupRecord;
use crate::replica::disk::jobs::FinishedJob;
use crate::replica::disk_space::{DiskReport, DiskSpace};
use crate::replica::key_range::KeyRange;
use crate::ring::placement::Placement;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One input to a shard.
#[derive(Debug, Clone)]
pub enum Event {
    Get {
        client: ClientId,
        request: GetRequest,
        timeout_ms: u64,
    },
    Put {
        client: ClientId,
        request: Box<PutRequest>,
        timeout_ms: u64,
    },
    List {
        client: ClientId,
        key_range: KeyRange,
        options: ReadOptions,
        timeout_ms: u64,
    },
    /// One page of a scan; any shard takes it.
    Scan {
        client: ClientId,
        request: Box<ScanRequest>,
        timeout_ms: u64,
    },
    /// One page of a change feed; any shard takes it.
    Feed {
        client: ClientId,
        request: Box<FeedRequest>,
        timeout_ms: u64,
    },
    /// The bucket with this stored name has a watcher. Holds for `WATCHED_MS`.
    Watched(BucketName),
    /// Bring records of a backup back to their owners.
    Restore {
        client: ClientId,
        saved: Vec<BackupRecord>,
        timeout_ms: u64,
    },
    /// Undo the bad merges of a key that this node keeps.
    Unmerge {
        client: ClientId,
        request: Box<UnmergeRequest>,
        timeout_ms: u64,
    },
    Message {
        from: NodeId,
        message: Message,
    },
    /// A guest answered, or failed to.
    Answered {
        request_id: RequestId,
        number: QuestionNumber,
        answer: Answer,
    },
    /// Reads of the disk have ended.
    Read(FinishedJob),
    /// The item under this storage key has failed its checksum.
    Damaged(Bytes),
    /// Replaces the bucket table.
    Buckets(Arc<BucketTable>),
    /// The removed buckets; sent before the bucket table.
    Removed(Arc<RemovedBuckets>),
    /// Replaces the placement.
    Placement(Arc<Placement>),
    /// Replaces both at once. Between the two, a shard could report a transfer that has left out the new buckets.
    View {
        placement: Arc<Placement>,
        buckets: Arc<BucketTable>,
    },
    /// Start anti-entropy with all other replicas now.
    ExchangeNow,
    /// Start a scan for collectable tombstones now.
    ReapNow,
    /// Stop moving partitions to other owners, or go on with it.
    Pause(bool),
    /// The connection to a peer came up or broke.
    Peer {
        node: NodeId,
        is_connected: bool,
    },
    /// These requests to a peer, or its replies, are still crossing a link that has just made progress.
    InTransit {
        peer: NodeId,
        requests: Vec<RequestId>,
    },
    /// Sets the shard's share, times and bounds; must precede other events to be useful.
    Settings(RepairSettings),
    /// The disk space level has changed.
    Room(DiskSpace),
    /// The plugins that this node can run now. Until the first of these events, all count as ready.
    PluginsReady(BTreeSet<Digest>),
    /// What the shell has measured of the disk has changed.
    Disk(DiskReport),
    /// All nodes remember a mark that the disk made at this time, so attestations from before it count.
    Witnessed(Millis),
    /// The number of inputs queued for this shard.
    Waiting(usize),
    /// Time has passed: `Machine::next_deadline` has come.
    Tick,
}

impl Event {
    /// What it does for a waiting client.
    pub fn client_work(&self) -> Option<ClientWork> {
        match self {
            Self::Get { .. } => Some(ClientWork::Read),
            Self::Put { .. } => Some(ClientWork::Write),
            Self::Message { message, .. } => message.client_work(),
            _ => None,
        }
    }
}
