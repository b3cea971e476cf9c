//! What the nodes of a cluster show of what they store, united key by key.
//!
//! Every node tells its records in the same order, so one record of each is enough to unite them. A stream that breaks
//! is opened again behind the last record that came.
//!
//! Invariant: at most one record of each node is held.

use crate::connection::Connection;
use anyhow::Context as _;
use bytes::BytesMut;
use rejoin_core::limits::operations::SAVED_BYTES_MAX;
use rejoin_core::names::Key;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::layout::order;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;
use tonic::{Request, Streaming};

/// Attempts to go on with a stream before the node is given up.
const ATTEMPTS_MAX: u32 = 5;
const PAUSE: Duration = Duration::from_millis(500);
/// How long a node may be silent. It reads its disk in between, and skips what was not asked for.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// One node that is read.
pub struct BackupSource {
    pub node: String,
    connection: Connection,
    buckets: Vec<String>,
    stream: Option<Streaming<proto::RecordPiece>>,
    partition: u32,
    /// The last key of the partition that came.
    after: Option<Key>,
    /// Came, and was not taken yet.
    head: Option<BackupRecord>,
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
            after: None,
            head: None,
        }
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// What the node keeps in the place of others.
    pub async fn hints(
        &self,
        mut take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let request = proto::ReadRequest {
            hints: true,
            buckets: self.buckets.clone(),
            ..proto::ReadRequest::default()
        };
        let request = Request::new(request);
        let mut stream = self.connection.backups().read(request).await?.into_inner();
        while let StreamItem::Record(record) = next(&mut stream).await? {
            take(record)?;
        }
        Ok(())
    }

    /// Goes to the first record of a partition, if there is one.
    async fn enter(&mut self, partition: u32) -> anyhow::Result<()> {
        if self.partition != partition {
            self.stream = None;
        }
        self.partition = partition;
        self.after = None;
        self.advance().await
    }

    /// Takes the next record of the partition; none at its end.
    async fn advance(&mut self) -> anyhow::Result<()> {
        let mut failures = 0;
        self.head = loop {
            match self.try_advance().await {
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
                    partition: self.partition,
                    after,
                    buckets: self.buckets.clone(),
                };
                let request = Request::new(request);
                let stream = self.connection.backups().read(request).await?.into_inner();
                self.stream.insert(stream)
            }
        };
        match next(stream).await? {
            StreamItem::Record(record) => {
                if let Some(after) = &self.after {
                    let is_later = order(&record.key) > order(after);
                    anyhow::ensure!(is_later, "its records are not in their order");
                }
                self.after = Some(record.key.clone());
                Ok(Some(record))
            }
            StreamItem::EndOfPartition(ended) if ended == self.partition => {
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

async fn next(stream: &mut Streaming<proto::RecordPiece>) -> anyhow::Result<StreamItem> {
    let mut bytes = BytesMut::new();
    loop {
        let piece = tokio::time::timeout(SILENCE_TIMEOUT, stream.message()).await;
        let piece = piece.context("the node is silent")??;
        let Some(piece) = piece else {
            anyhow::ensure!(bytes.is_empty(), "the stream ended within a record");
            return Ok(StreamItem::End);
        };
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

/// The records of one partition, each united from all nodes that have it, handed to `take` in their order.
pub async fn unite_partition(
    sources: &mut [BackupSource],
    partition: u32,
    mut take: impl FnMut(BackupRecord) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for source in sources.iter_mut() {
        source.enter(partition).await?;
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
