//! Gathers the records of a restore into batches, and paces them: enough are in flight to fill a far link, but not to clog a narrow one.
//!
//! Invariant: `finish` succeeds only when the owners of every record have confirmed it.

use crate::node::{Node, lookup};
use crate::runtime::inbox::RestoreOutcome;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use rejoin_core::coordinator::restore::fits_in_batch;
use rejoin_core::limits::operations::{
    RESTORE_WINDOW_BYTES, RESTORE_WINDOW_MESSAGES, RESTORE_WINDOW_RECORDS,
};
use rejoin_core::limits::{
    DEADLINE_MAX_MS, EXCHANGE_BATCH_BYTES, EXCHANGE_BATCH_KEYS, LINK_QUEUE_MS_IDLE,
    LINK_WINDOW_BYTES_MAX,
};
use rejoin_core::names::BucketName;
use rejoin_core::repair::link_window::LinkWindow;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::ring::partition::{PartitionId, Partitions, Token};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tonic::Status;

/// So many records may be in flight whatever the link, so that they share a sync of the disk.
const RECORDS_MIN: usize = 64;
/// Bytes of unfinished batches, at which all are sent. There are many if the ring has more partitions than the backup.
const GATHERED_BYTES_MAX: usize = LINK_WINDOW_BYTES_MAX;

/// The records of one request that are on their way to their owners.
pub struct RestoreWindow<'a> {
    node: &'a Node,
    link: &'a Mutex<LinkWindow>,
    partitions: Partitions,
    /// False if some owners would not confirm a batch, so that its records would be sent twice.
    is_batching: bool,
    gathered: BTreeMap<(PartitionId, BucketName), GatheredBatch>,
    gathered_bytes: usize,
    under_way: FuturesUnordered<BoxFuture<'a, RestoredBatch>>,
    records: usize,
    bytes: usize,
}

#[derive(Default)]
struct GatheredBatch {
    records: Vec<BackupRecord>,
    bytes: usize,
}

struct RestoredBatch {
    outcome: RestoreOutcome,
    records: usize,
    bytes: usize,
    took_ms: u64,
}

impl<'a> RestoreWindow<'a> {
    pub fn new(node: &'a Node, link: &'a Mutex<LinkWindow>) -> Self {
        let snapshot = node.snapshot();
        Self {
            node,
            link,
            partitions: snapshot.placement.partitions(),
            is_batching: snapshot.placement.is_settled() && !snapshot.placement.lacks_copies(),
            gathered: BTreeMap::new(),
            gathered_bytes: 0,
            under_way: FuturesUnordered::new(),
            records: 0,
            bytes: 0,
        }
    }

    /// Waits for room. An error may be that of an earlier record.
    pub async fn send(&mut self, mut record: BackupRecord, bytes: usize) -> Result<(), Status> {
        // As in repair, a batch takes about half of the link's window at most.
        let batch_bytes = (self.link().bytes() / 2).min(EXCHANGE_BATCH_BYTES);
        if !self.is_batching || bytes >= batch_bytes || !fits_in_batch(&record) {
            return self.begin(vec![record], bytes).await;
        }
        // The bucket may place its keys differently here than where it was backed up.
        let name = record.key.bucket().of(0);
        let bucket = self.node.shards.with_collections(&name).unwrap_or(name);
        record.key = record.key.within(bucket.clone());
        let partition = self.partitions.of(Token::of(&record.key));
        let batch = self.gathered.entry((partition, bucket)).or_default();
        batch.records.push(record);
        batch.bytes += bytes;
        self.gathered_bytes += bytes;
        if batch.records.len() == EXCHANGE_BATCH_KEYS || batch.bytes >= batch_bytes {
            let full = std::mem::take(batch);
            self.gathered_bytes -= full.bytes;
            self.begin(full.records, full.bytes).await?;
        } else if self.gathered_bytes >= GATHERED_BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    pub async fn finish(mut self) -> Result<(), Status> {
        self.flush().await?;
        while let Some(restored) = self.under_way.next().await {
            self.settle(restored)?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), Status> {
        self.gathered_bytes = 0;
        while let Some((_, batch)) = self.gathered.pop_first() {
            if !batch.records.is_empty() {
                self.begin(batch.records, batch.bytes).await?;
            }
        }
        Ok(())
    }

    async fn begin(&mut self, batch: Vec<BackupRecord>, bytes: usize) -> Result<(), Status> {
        while self.is_full()
            && let Some(restored) = self.under_way.next().await
        {
            self.settle(restored)?;
        }
        let node = self.node;
        let records = batch.len();
        self.records += records;
        self.bytes += bytes;
        self.under_way.push(Box::pin(async move {
            let begun = Instant::now();
            RestoredBatch {
                outcome: node.shards.restore(node.id(), batch, DEADLINE_MAX_MS).await,
                records,
                bytes,
                took_ms: begun.elapsed().as_millis() as u64,
            }
        }));
        // A batch leaves only when it is polled, and the owners should work while the next one arrives.
        while let Some(Some(restored)) = self.under_way.next().now_or_never() {
            self.settle(restored)?;
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.bytes >= RESTORE_WINDOW_BYTES
            || self.records >= RESTORE_WINDOW_RECORDS
            || self.under_way.len() >= RESTORE_WINDOW_MESSAGES
            || (self.records >= RECORDS_MIN && self.bytes >= self.link().bytes())
    }

    #[allow(clippy::result_large_err)] // Its callers return it as it is.
    fn settle(&mut self, restored: RestoredBatch) -> Result<(), Status> {
        self.records -= restored.records;
        self.bytes -= restored.bytes;
        restored
            .outcome
            .map_err(|error| lookup::of_restore(self.node, error))?;
        self.link()
            .on_stored(restored.bytes, restored.took_ms, LINK_QUEUE_MS_IDLE);
        Ok(())
    }

    fn link(&self) -> MutexGuard<'a, LinkWindow> {
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
