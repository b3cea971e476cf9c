//! Passes requests and messages to the shard of their key, and waits for the answers.
//!
//! Invariant: a key always goes to the same shard, so one shard alone writes its record. A request gets an answer or a timeout.

use super::bulk_reads::BulkReads;
use super::inbox::{
    FeedOutcome, GetOutcome, INBOX_MAX, Inbox, Input, Inspection, ListOutcome, PutOutcome,
    RestoreOutcome, ScanOutcome,
};
use super::wake_batches::woken_in_batches;
use crate::telemetry::traces::Trace;
use arc_swap::ArcSwap;
use rejoin_core::bucket::BucketTable;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::query::FeedQuery;
use rejoin_core::coordinator::request::{GetError, GetRequest, PutError, PutRequest, ReadOptions};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::coordinator::scan::query::ScanQuery;
use rejoin_core::limits::INBOX_BYTES_MAX;
use rejoin_core::machine::message::{Message, Route};
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::key_range::KeyRange;
use rejoin_core::replica::layout::partition_prefix;
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::{PartitionId, Partitions, Token};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, oneshot};

/// The shards of this node.
#[derive(Clone)]
pub struct ShardRouter {
    partitions: Partitions,
    shards: Arc<[ShardHandle]>,
    /// The budget for queued peer messages, in KiB.
    room: Arc<Semaphore>,
    /// The stored names of the buckets that have collections, by the names that clients know.
    collections: Arc<ArcSwap<BTreeMap<BucketName, BucketName>>>,
    pub bulk_reads: Arc<BulkReads>,
}

/// How long to wait beyond a request's deadline before it counts as lost.
pub(crate) const GRACE: Duration = Duration::from_secs(1);
/// The error message of a node whose shards have stopped.
const STOPPING: &str = "the node is going down";
const ROOM_KIB: usize = INBOX_BYTES_MAX / 1024;

/// How to reach one shard.
pub struct ShardHandle {
    pub inbox: Inbox,
    /// Identifies this run of the shard in its request ids.
    pub life: u64,
}

impl ShardRouter {
    pub fn new(partitions: Partitions, shards: Vec<ShardHandle>) -> Self {
        Self {
            partitions,
            bulk_reads: Arc::new(BulkReads::new(shards.len())),
            shards: shards.into(),
            room: Arc::new(Semaphore::new(ROOM_KIB)),
            collections: Arc::default(),
        }
    }

    /// Learns how the keys of each bucket are placed.
    pub fn set_buckets(&self, buckets: &BucketTable) {
        let stored = buckets.keys().filter(|name| name.separator().is_some());
        let collections = stored.map(|name| (name.of(0), name.clone())).collect();
        self.collections.store(Arc::new(collections));
    }

    /// The shard of a key in the bucket that has its bucket's name now, whatever the key's own generation and separator.
    pub fn of_key(&self, key: &Key) -> &Inbox {
        let has_separator = key.bucket().separator().is_some();
        match self.with_collections(key.bucket()) {
            Some(stored) => self.of_stored_key(&key.clone().within(stored)),
            None if has_separator => self.of_stored_key(&key.clone().within(key.bucket().of(0))),
            None => self.of_stored_key(key),
        }
    }

    /// The shard of a key that carries the stored name of its bucket, as those of peers do.
    fn of_stored_key(&self, key: &Key) -> &Inbox {
        self.of_partition(self.partitions.of(Token::of(key)))
    }

    /// The stored name of the bucket that has this name now, if it has collections.
    pub fn with_collections(&self, bucket: &BucketName) -> Option<BucketName> {
        let collections = self.collections.load();
        if collections.is_empty() {
            return None;
        }
        collections.get(&bucket.of(0)).cloned()
    }

    pub fn partition_count(&self) -> u16 {
        self.partitions.count()
    }

    /// The shard of a partition, consistent with `ShardShare::holds`.
    pub fn of_partition(&self, partition: PartitionId) -> &Inbox {
        &self.shards[usize::from(partition.0) % self.shards.len()].inbox
    }

    /// Has a shard drop a damaged item from its cache. If its inbox is full, the next scrub reports the item again.
    pub fn tell_damage(&self, stored: &[u8]) {
        if let Some((partition, _)) = partition_prefix(stored) {
            drop(
                self.of_partition(partition)
                    .try_send(Input::Damaged(stored.to_vec().into())),
            );
        }
    }

    /// For how long the oldest read of the disk has been running. Waits for every shard.
    pub async fn read_age_ms(&self) -> u64 {
        self.ask_all(Input::ReadAge)
            .await
            .into_iter()
            .max()
            .unwrap_or(0)
    }

    pub fn all(&self) -> impl Iterator<Item = &Inbox> {
        self.shards.iter().map(|line| &line.inbox)
    }

    /// A get, coordinated by the shard of its key.
    pub async fn get(&self, request: GetRequest, timeout_ms: u64) -> GetOutcome {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.of_key(&request.key);
        self.bulk_reads.on_request(request.key.bucket());
        let input = Input::Get {
            request,
            timeout_ms,
            since: Instant::now(),
            reply,
            trace: Trace::current(),
        };
        read(inbox, input, outcome, timeout_ms).await
    }

    /// A put or delete, coordinated or forwarded by the shard of its key.
    pub async fn put(&self, request: PutRequest, deadline: Instant) -> PutOutcome {
        let since = Instant::now();
        let timeout = deadline.saturating_duration_since(since);
        let timeout_ms = timeout.as_micros().div_ceil(1_000) as u64;
        let (reply, outcome) = oneshot::channel();
        let inbox = self.of_key(&request.key);
        self.bulk_reads.on_request(request.key.bucket());
        let input = Input::Put {
            request: Box::new(request),
            timeout_ms,
            since,
            reply,
            trace: Trace::current(),
        };
        match inbox.try_send(input) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => return Err(PutError::Overloaded { limit: INBOX_MAX }),
            Err(TrySendError::Closed(_)) => return Err(PutError::NotStored(STOPPING.to_owned())),
        }
        let outcome = woken_in_batches(outcome);
        match tokio::time::timeout(Duration::from_millis(timeout_ms) + GRACE, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(PutError::Unheard {
                reason: STOPPING.to_owned(),
            }),
            Err(_) => Err(PutError::Unheard {
                reason: "the node did not answer before the deadline".to_owned(),
            }),
        }
    }

    /// One step of a listing, coordinated by the shard of its partition.
    pub async fn list(
        &self,
        key_range: KeyRange,
        options: ReadOptions,
        timeout_ms: u64,
    ) -> ListOutcome {
        let (reply, outcome) = oneshot::channel();
        let inbox = self.of_partition(key_range.partition);
        let input = Input::List {
            key_range,
            options,
            timeout_ms,
            since: Instant::now(),
            reply,
        };
        read(inbox, input, outcome, timeout_ms).await
    }

    /// One page of a scan. The shard of a collection coordinates its pages, because it can read them itself; any shard the others.
    pub async fn scan(&self, request: ScanRequest, timeout_ms: u64) -> ScanOutcome {
        let (reply, outcome) = oneshot::channel();
        let stored = self.with_collections(&request.bucket);
        let partition = stored.and_then(|stored| request.partition(&stored, self.partitions));
        let inbox = self.of_partition(partition.unwrap_or_else(|| PartitionId(rand::random())));
        let since = Instant::now();
        let _page = if partition.is_some() {
            self.bulk_reads.on_request(&request.bucket);
            None
        } else {
            let timeout = Duration::from_millis(timeout_ms);
            Some(self.bulk_reads.begin(&request.bucket, timeout).await)
        };
        let input = Input::Scan {
            request: Box::new(request),
            timeout_ms,
            since,
            reply,
            trace: Trace::current(),
        };
        read(inbox, input, outcome, timeout_ms).await
    }

    /// One page of a change feed, coordinated by the shard of its collection, or else by any.
    pub async fn feed(&self, request: FeedRequest, timeout_ms: u64) -> FeedOutcome {
        let (reply, outcome) = oneshot::channel();
        let partition = match request.cursor.collection {
            Some(_) => request.cursor.first,
            None => PartitionId(rand::random()),
        };
        let input = Input::Feed {
            request: Box::new(request),
            timeout_ms,
            since: Instant::now(),
            reply,
        };
        read(self.of_partition(partition), input, outcome, timeout_ms).await
    }

    /// Has the shards check a bucket's changes for its watchers. One whose inbox is full reports them as unsettled.
    pub fn tell_watched(&self, stored: &BucketName) {
        self.all()
            .for_each(|inbox| drop(inbox.try_send(Input::Watched(stored.clone()))));
    }

    /// Restores backup records of one partition to all their owners.
    pub async fn restore(
        &self,
        me: &NodeId,
        saved: Vec<BackupRecord>,
        timeout_ms: u64,
    ) -> RestoreOutcome {
        let Some(key) = saved.first().map(|record| record.key.clone()) else {
            return Ok(());
        };
        let (reply, outcome) = oneshot::channel();
        let inbox = self.of_key(&key);
        let input = Input::Restore {
            saved,
            timeout_ms,
            reply,
        };
        let stopping = || RestoreError::Stopping { key: key.clone() };
        // Wait for space in the inbox: a restore is not urgent.
        inbox.send(input).await.map_err(|_| stopping())?;
        let limit = Duration::from_millis(timeout_ms) + GRACE;
        match tokio::time::timeout(limit, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err(stopping()),
            Err(_) => Err(RestoreError::Silent {
                key: key.clone(),
                missing: vec![me.clone()],
            }),
        }
    }

    /// This node's own record of a key.
    pub async fn inspect(&self, key: Key) -> Inspection {
        let (reply, inspection) = oneshot::channel();
        let inbox = self.of_key(&key);
        let stopped = || StorageError::Failed(STOPPING.to_owned());
        if inbox.send(Input::Inspect { key, reply }).await.is_err() {
            return Err(stopped());
        }
        inspection.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Sends an input to every shard. A shard that has stopped needs none: the node is going down.
    pub async fn tell_all(&self, input: impl Fn() -> Input) {
        for inbox in self.all() {
            drop(inbox.send(input()).await);
        }
    }

    /// The answers of all shards that still run.
    pub async fn ask_all<T>(&self, question: impl Fn(oneshot::Sender<T>) -> Input) -> Vec<T> {
        let mut all = Vec::new();
        for inbox in self.all() {
            let (reply, answer) = oneshot::channel();
            if inbox.send(question(reply)).await.is_ok()
                && let Ok(answer) = answer.await
            {
                all.push(answer);
            }
        }
        all
    }

    /// Hands a peer's message to its shard; waits while that shard is busy, or has too much to read.
    pub async fn deliver(&self, from: &NodeId, message: Message) {
        self.deliver_since(from, message, Instant::now()).await;
    }

    /// The same for a message that has been in flight since the given time.
    pub async fn deliver_since(&self, from: &NodeId, message: Message, since: Instant) {
        if let Message::Scan { .. } | Message::Feed { .. } = message {
            for message in self.split(message) {
                self.deliver_one(from, message, since).await;
            }
        } else {
            self.deliver_one(from, message, since).await;
        }
    }

    /// Hands a message of one of this node's shards to the others, without waiting. Returns the replies to what did not fit.
    pub fn pass_on(&self, me: &NodeId, message: Message) -> Vec<Message> {
        let refusal = |message: Message| {
            let inbox = self.of_message(&message)?;
            let undelivered = message.undelivered();
            let input = Input::Message {
                from: me.clone(),
                message,
                since: Instant::now(),
                room: None,
            };
            inbox.try_send(input).err().and(undelivered)
        };
        self.split(message)
            .into_iter()
            .filter_map(refusal)
            .collect()
    }

    /// One message for each shard that has to answer it.
    fn split(&self, message: Message) -> Vec<Message> {
        match message {
            Message::Scan {
                request_id,
                mut query,
            } => {
                let groups = self.by_shard(std::mem::take(&mut query.parts), |part| part.partition);
                groups
                    .map(|parts| Message::Scan {
                        request_id,
                        query: Box::new(ScanQuery {
                            parts,
                            ..ScanQuery::clone(&query)
                        }),
                    })
                    .collect()
            }
            Message::Feed {
                request_id,
                mut query,
            } => {
                let groups = self.by_shard(std::mem::take(&mut query.parts), |part| part.partition);
                groups
                    .map(|parts| Message::Feed {
                        request_id,
                        query: Box::new(FeedQuery {
                            parts,
                            ..FeedQuery::clone(&query)
                        }),
                    })
                    .collect()
            }
            message => vec![message],
        }
    }

    fn by_shard<T>(
        &self,
        parts: Vec<T>,
        partition: fn(&T) -> PartitionId,
    ) -> impl Iterator<Item = Vec<T>> {
        let mut groups: BTreeMap<usize, Vec<T>> = BTreeMap::new();
        for part in parts {
            groups
                .entry(usize::from(partition(&part).0) % self.shards.len())
                .or_default()
                .push(part);
        }
        groups.into_values()
    }

    fn of_message(&self, message: &Message) -> Option<&Inbox> {
        match (message.place(), message) {
            (Some(Route::Key(key)), _) => Some(self.of_stored_key(key)),
            (Some(Route::Partition(partition)), _) => Some(self.of_partition(partition)),
            // Any shard can say that the node is there.
            (None, Message::Ping { .. }) => self.all().next(),
            (None, reply) => self.of_reply(reply),
        }
    }

    async fn deliver_one(&self, from: &NodeId, message: Message, since: Instant) {
        let Some(inbox) = self.of_message(&message) else {
            return; // A reply to an earlier run of this node.
        };
        if let Message::Read { key, .. }
        | Message::Vote { key, .. }
        | Message::Write {
            key, is_new: true, ..
        } = &message
        {
            self.bulk_reads.on_request(key.bucket());
        }
        let kib = message.size_bytes().div_ceil(1024).min(ROOM_KIB);
        let room = Arc::clone(&self.room).acquire_many_owned(kib as u32);
        let room = room.await.ok();
        // A shard that has stopped takes nothing; the node is going down.
        if let Ok(place) = inbox.reserve().await {
            place.send(Input::Message {
                from: from.clone(),
                message,
                since,
                room,
            });
        }
    }

    /// Tells all shards that the connection to a peer came up or broke.
    pub async fn tell_of(&self, peer: &NodeId, is_connected: bool) {
        let input = || Input::Peer {
            node: peer.clone(),
            is_connected,
        };
        self.tell_all(input).await;
    }

    /// The shard whose request this answers.
    pub fn of_reply(&self, message: &Message) -> Option<&Inbox> {
        let life = message.request_id().life;
        let line = self.shards.iter().find(|line| line.life == life)?;
        Some(&line.inbox)
    }
}

/// Queues a read at a shard, and waits for its outcome. No `async fn`, whose future would keep room for the input.
fn read<T>(
    inbox: &Inbox,
    input: Input,
    outcome: oneshot::Receiver<Result<T, GetError>>,
    timeout_ms: u64,
) -> impl Future<Output = Result<T, GetError>> + use<T> {
    let queued = inbox.try_send(input).map_err(|error| match error {
        TrySendError::Full(_) => GetError::Overloaded { limit: INBOX_MAX },
        TrySendError::Closed(_) => GetError::Stopping,
    });
    async move {
        queued?;
        let limit = Duration::from_millis(timeout_ms) + GRACE;
        match tokio::time::timeout(limit, woken_in_batches(outcome)).await {
            Ok(outcome) => outcome.unwrap_or(Err(GetError::Stopping)),
            Err(_) => Err(GetError::NoAnswer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use rejoin_core::bucket::Ack;
    use rejoin_core::causality::dot::{Actor, Incarnation};
    use rejoin_core::causality::object::Object;
    use rejoin_core::causality::version::Version;
    use rejoin_core::names::{BucketName, RequestId};
    use tokio::sync::mpsc;

    fn write(bytes: usize) -> Message {
        let mut object = Object::default();
        let actor = Actor {
            incarnation: Incarnation(1),
            epoch: 1,
        };
        object.event(actor, Version::value(vec![0; bytes], 1));
        let bucket = BucketName::new("b").expect("a good name");
        Message::Write {
            request_id: RequestId { life: 2, count: 1 },
            key: Key::new(bucket, "k".into()).expect("a good key"),
            object,
            replaced: Vec::new(),
            ack: Ack::Buffered,
            hint_for: None,
            placement_version: 1,
            is_new: true,
            passes_on: false,
            is_from_hint: false,
            offer: None,
        }
    }

    #[tokio::test]
    async fn peers_wait_while_a_shard_has_too_many_bytes_to_read_and_go_on_when_it_has_read_them() {
        let (inbox, mut queue) = mpsc::channel(16);
        let partitions = Partitions::new(4).expect("in bounds");
        let shard_router = ShardRouter::new(partitions, vec![ShardHandle { inbox, life: 1 }]);
        let peer = NodeId::new("n2").expect("a good name");
        shard_router
            .deliver(&peer, write(2 * INBOX_BYTES_MAX))
            .await;
        let mut next = Box::pin(shard_router.deliver(&peer, write(1)));
        assert!((&mut next).now_or_never().is_none(), "there is no room");
        drop(queue.recv().await);
        next.await;
        assert!(queue.recv().await.is_some());
    }
}
