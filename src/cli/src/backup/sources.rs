//! What the nodes of a cluster show of what they store, united key by key.
//!
//! Every node tells its records in the same order, so one record of each is enough to unite them. A stream that breaks
//! is opened again behind the last record that came.
//!
//! Invariant: at most one record of each node is held, and a hash of each hint of one node.

use crate::connection::{Connection, WrongNode};
use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use rejoin_core::limits::operations::SAVED_BYTES_MAX;
use rejoin_core::names::Key;
use rejoin_core::replica::backup_record::{BackupRecord, BackupSelector};
use rejoin_core::replica::layout::order;
use rejoin_server::ops::backups::NODE_HEADER;
use rejoin_wire::proto::v1 as proto;
use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tonic::Streaming;
use xxhash_rust::xxh3::xxh3_128;

/// Attempts to go on with a stream before the node is given up.
const ATTEMPTS_MAX: u32 = 5;
/// Breaks of one node's stream of hints in all: one for each part of the largest upload.
const HINT_BREAKS_MAX: u32 = 10_000;
const PAUSE: Duration = Duration::from_millis(500);
/// How long a node may be silent. It reads its disk in between, and skips what was not asked for.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// After so much of that, the operator is told.
const SILENCE_NOTICE: Duration = Duration::from_secs(10);

/// One node that is read.
pub struct BackupSource {
    pub node: String,
    connection: Connection,
    buckets: Vec<String>,
    stream: Option<Streaming<proto::RecordPiece>>,
    partition: u32,
    /// What is read of the partition; none: all of it.
    only: Vec<BackupSelector>,
    /// The last key of the partition that came.
    after: Option<Key>,
    /// Came, and was not taken yet.
    head: Option<BackupRecord>,
    has_gap: AtomicBool,
}

enum StreamItem {
    Record(BackupRecord),
    EndOfPartition(u32),
    End,
}

impl BackupSource {
    pub fn new(node: String, connection: Connection, buckets: Vec<String>) -> Self {
        Self {
            node,
            connection,
            buckets,
            stream: None,
            partition: 0,
            only: Vec::new(),
            after: None,
            head: None,
            has_gap: AtomicBool::default(),
        }
    }

    /// Whether the node has skipped an unreadable block since the last call.
    pub fn take_gap(&self) -> bool {
        self.has_gap.swap(false, Relaxed)
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// What the node keeps in the place of others.
    ///
    /// The stream breaks if `take` is slow, because a node closes a connection that is not read. Hints do not say where
    /// they are stored, so it is read again from its start, and the hints that were taken are skipped.
    pub async fn hints(
        &self,
        mut take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut taken = HashSet::new();
        let mut stream = None;
        let mut failures = 0;
        let mut breaks = 0;
        loop {
            match watched(&self.node, self.next_hint(&mut stream)).await {
                Ok(None) => return Ok(()),
                Ok(Some(record)) => {
                    if taken.insert(xxh3_128(&record.encode())) {
                        failures = 0;
                        take(record)?;
                    }
                }
                Err(error) => {
                    stream = None;
                    failures += 1;
                    breaks += 1;
                    if failures == ATTEMPTS_MAX || breaks == HINT_BREAKS_MAX {
                        return Err(error);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    async fn next_hint(
        &self,
        stream: &mut Option<Streaming<proto::RecordPiece>>,
    ) -> anyhow::Result<Option<BackupRecord>> {
        let stream = match stream {
            Some(stream) => stream,
            None => {
                let request = proto::ReadRequest {
                    hints: true,
                    with_damaged: true,
                    buckets: self.buckets.clone(),
                    ..proto::ReadRequest::default()
                };
                stream.insert(self.open(request).await?)
            }
        };
        match next(stream, &self.has_gap).await? {
            StreamItem::Record(record) => Ok(Some(record)),
            StreamItem::End => Ok(None),
            StreamItem::EndOfPartition(_) => anyhow::bail!("it sent a partition among its hints"),
        }
    }

    /// Opens a stream and checks who serves it: the connection may have been made again, to another node.
    async fn open(
        &self,
        request: proto::ReadRequest,
    ) -> anyhow::Result<Streaming<proto::RecordPiece>> {
        let mut backups = self.connection.backups();
        let response = tokio::time::timeout(SILENCE_TIMEOUT, backups.read(request))
            .await
            .context("the node stopped responding")??;
        let answered = response.metadata().get(NODE_HEADER);
        let answered = answered.context("the answer does not name its node")?;
        WrongNode::check(&self.node, answered.to_str()?)?;
        Ok(response.into_inner())
    }

    /// Goes to the first record of a partition, if there is one.
    async fn enter(&mut self, partition: u32, only: &[BackupSelector]) -> anyhow::Result<()> {
        if self.partition != partition || !only.is_empty() {
            self.stream = None;
        }
        self.partition = partition;
        self.only = only.to_vec();
        self.after = None;
        self.advance().await
    }

    /// Takes the next record of the partition; none at its end.
    async fn advance(&mut self) -> anyhow::Result<()> {
        let mut failures = 0;
        self.head = loop {
            match watched(&self.node.clone(), self.try_advance()).await {
                Ok(head) => break head,
                Err(error) => {
                    self.stream = None;
                    failures += 1;
                    if failures == ATTEMPTS_MAX {
                        return Err(error).with_context(|| format!("reading {}", self.node));
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        Ok(())
    }

    async fn try_advance(&mut self) -> anyhow::Result<Option<BackupRecord>> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            None => {
                let after = self.after.as_ref().map(|key| proto::BackupKey {
                    bucket: key.bucket().as_str().to_owned(),
                    key: key.bytes().clone(),
                });
                let request = proto::ReadRequest {
                    hints: false,
                    with_damaged: true,
                    partition: self.partition,
                    after,
                    only: self.only.iter().map(selected_key).collect(),
                    buckets: self.buckets.clone(),
                };
                let stream = self.open(request).await?;
                self.stream.insert(stream)
            }
        };
        match next(stream, &self.has_gap).await? {
            StreamItem::Record(record) => {
                if let Some(after) = &self.after {
                    let is_later = order(&record.key) > order(after);
                    anyhow::ensure!(is_later, "its records are out of order");
                }
                anyhow::ensure!(
                    self.only.is_empty() || self.only.iter().any(|it| it.contains(&record.key)),
                    "it sent a record that was not requested; make the backup again"
                );
                self.after = Some(record.key.clone());
                Ok(Some(record))
            }
            StreamItem::EndOfPartition(ended) if ended == self.partition => {
                if !self.only.is_empty() {
                    // Read to its end, because a node closes a connection on which many streams are reset.
                    anyhow::ensure!(
                        matches!(next(stream, &self.has_gap).await?, StreamItem::End),
                        "it sent a partition that was not requested; make the backup again"
                    );
                    self.stream = None;
                }
                // The stream stands before the next one.
                self.partition += 1;
                Ok(None)
            }
            StreamItem::EndOfPartition(_) | StreamItem::End => {
                anyhow::bail!("it left a partition out")
            }
        }
    }
}

fn selected_key(selector: &BackupSelector) -> proto::BackupKey {
    let (_, bucket, key) = selector.order();
    proto::BackupKey {
        bucket: bucket.to_owned(),
        key: Bytes::copy_from_slice(key),
    }
}

/// A node with a slow disk may still finish, so it is the operator who decides to go without it.
async fn watched<T>(node: &str, read: impl Future<Output = T>) -> T {
    let mut read = std::pin::pin!(read);
    if let Ok(done) = tokio::time::timeout(SILENCE_NOTICE, &mut read).await {
        return done;
    }
    errln!(
        "{node} has sent nothing for {} s; if `rejoin cluster status` says that its disk is sick, start again with --without {node}",
        SILENCE_NOTICE.as_secs()
    );
    read.await
}

async fn next(
    stream: &mut Streaming<proto::RecordPiece>,
    has_gap: &AtomicBool,
) -> anyhow::Result<StreamItem> {
    let mut bytes = BytesMut::new();
    loop {
        let piece = tokio::time::timeout(SILENCE_TIMEOUT, stream.message()).await;
        let piece = piece.context("the node stopped responding")??;
        let Some(piece) = piece else {
            anyhow::ensure!(bytes.is_empty(), "the stream ended within a record");
            return Ok(StreamItem::End);
        };
        if piece.gap {
            has_gap.store(true, Relaxed);
            continue;
        }
        if bytes.is_empty() && piece.bytes.is_empty() {
            return Ok(StreamItem::EndOfPartition(piece.partition));
        }
        let length = bytes.len() + piece.bytes.len();
        anyhow::ensure!(length <= SAVED_BYTES_MAX, "a record of {length} bytes");
        bytes.extend_from_slice(&piece.bytes);
        if !piece.more {
            let record = BackupRecord::decode(bytes.freeze()).context("a record")?;
            return Ok(StreamItem::Record(record));
        }
    }
}

/// The records of one partition, each united from all nodes that have it, handed to `take` in their order. The object of
/// a key is empty if all its copies are damaged.
pub async fn unite_partition(
    sources: &mut [BackupSource],
    partition: u32,
    take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    unite_selected(sources, partition, &[], take).await
}

/// The same for some buckets or keys of the partition. No selector stands for all of it.
pub async fn unite_selected(
    sources: &mut [BackupSource],
    partition: u32,
    only: &[BackupSelector],
    mut take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for source in sources.iter_mut() {
        source.enter(partition, only).await?;
    }
    while let Some(first) = first_key(sources) {
        let mut united: Option<BackupRecord> = None;
        for source in sources.iter_mut() {
            let head = source.head.take_if(|record| record.key == first);
            let Some(record) = head else { continue };
            match &mut united {
                Some(united) => united.unite(record),
                None => united = Some(record),
            }
            source.advance().await?;
        }
        if let Some(united) = united {
            take(united)?;
        }
    }
    Ok(())
}

fn first_key(sources: &[BackupSource]) -> Option<Key> {
    let heads = sources.iter().filter_map(|source| source.head.as_ref());
    let first = heads.map(|record| &record.key).min_by_key(|key| order(key));
    first.cloned()
}
