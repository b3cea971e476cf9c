//! Paces the records of a restore: enough are in flight to fill a far link, but not to clog a narrow one.

use crate::node::{Node, lookup};
use crate::runtime::inbox::RestoreOutcome;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use rejoin_core::limits::operations::RESTORE_WINDOW_BYTES;
use rejoin_core::limits::{DEADLINE_MAX_MS, LINK_QUEUE_MS_IDLE};
use rejoin_core::repair::link_window::LinkWindow;
use rejoin_core::replica::backup_record::BackupRecord;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tonic::Status;

/// So many records may be in flight whatever the link, so that they share a sync of the disk.
const RECORDS_MIN: usize = 64;

/// The records of one request that are on their way to their owners.
pub struct RestoreWindow<'a> {
    node: &'a Node,
    link: &'a Mutex<LinkWindow>,
    under_way: FuturesUnordered<BoxFuture<'a, RestoredRecord>>,
    bytes: usize,
}

struct RestoredRecord {
    outcome: RestoreOutcome,
    bytes: usize,
    took_ms: u64,
}

impl<'a> RestoreWindow<'a> {
    pub fn new(node: &'a Node, link: &'a Mutex<LinkWindow>) -> Self {
        Self {
            node,
            link,
            under_way: FuturesUnordered::new(),
            bytes: 0,
        }
    }

    /// Waits for room. An error is that of an earlier record.
    pub async fn send(&mut self, record: BackupRecord, bytes: usize) -> Result<(), Status> {
        while self.is_full() {
            self.settle_one().await?;
        }
        let node = self.node;
        self.bytes += bytes;
        self.under_way.push(Box::pin(async move {
            let begun = Instant::now();
            RestoredRecord {
                outcome: node
                    .shards
                    .restore(node.id(), record, DEADLINE_MAX_MS)
                    .await,
                bytes,
                took_ms: begun.elapsed().as_millis() as u64,
            }
        }));
        Ok(())
    }

    pub async fn finish(mut self) -> Result<(), Status> {
        while !self.under_way.is_empty() {
            self.settle_one().await?;
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.bytes >= RESTORE_WINDOW_BYTES
            || (self.under_way.len() >= RECORDS_MIN && self.bytes >= self.link().bytes())
    }

    async fn settle_one(&mut self) -> Result<(), Status> {
        if let Some(restored) = self.under_way.next().await {
            self.bytes -= restored.bytes;
            restored
                .outcome
                .map_err(|error| lookup::of_restore(self.node, error))?;
            self.link()
                .on_stored(restored.bytes, restored.took_ms, LINK_QUEUE_MS_IDLE);
        }
        Ok(())
    }

    fn link(&self) -> MutexGuard<'a, LinkWindow> {
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
