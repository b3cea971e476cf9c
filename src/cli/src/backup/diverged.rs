//! Holds back the documents of a backup that would merge into other documents of the cluster.
//!
//! A cluster forgets a deleted document and, in time, old actors. It then takes the backup's version for a concurrent one, and the
//! join shows all that was removed since.
//!
//! Invariant: a record passes if the cluster has no document under its key, or if one of the two knows all writes of the other.

use super::restore_requests::patiently;
use crate::connection::Connection;
use crate::output::BytesView;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rejoin_core::causality::context::Context;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;

const GETS_MAX: usize = 16;
const NAMED_MAX: usize = 10;

#[derive(Default)]
pub struct DivergedDocuments {
    /// The buckets whose records are checked: those with edits that the restore has not created.
    pub buckets: BTreeSet<BucketName>,
    count: u64,
    named: Vec<String>,
}

impl DivergedDocuments {
    /// The records that may be restored, encoded.
    pub async fn sift(
        &mut self,
        records: Vec<BackupRecord>,
        connection: &Connection,
    ) -> anyhow::Result<Vec<Bytes>> {
        let checks = stream::iter(&records).map(|record| self.has_diverged(record, connection));
        let verdicts: Vec<bool> = checks.buffered(GETS_MAX).try_collect().await?;
        let mut passed = Vec::new();
        for (record, has_diverged) in records.iter().zip(verdicts) {
            if !has_diverged {
                passed.push(record.encode());
                continue;
            }
            self.count += 1;
            if self.named.len() < NAMED_MAX {
                let bucket = record.key.bucket().plain();
                let key = BytesView::key(record.key.bytes());
                self.named.push(format!("{bucket}/{key}"));
            }
        }
        Ok(passed)
    }

    /// Fails if any record was held back.
    pub fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.count == 0,
            "all else is restored, but {} of the backup's documents would merge with others that the cluster has under their keys, which can bring removed items back: {}{}. Restore into an empty cluster to look at them, or pass --merge-documents",
            self.count,
            self.named.join(", "),
            if self.count > NAMED_MAX as u64 {
                ", ..."
            } else {
                ""
            }
        );
        Ok(())
    }

    async fn has_diverged(
        &self,
        record: &BackupRecord,
        connection: &Connection,
    ) -> anyhow::Result<bool> {
        let BackupRecord { key, object, .. } = record;
        if self.buckets.is_empty() || key.is_receipt() || object.values().next().is_none() {
            return Ok(false);
        }
        let bucket = BucketName::new(key.bucket().plain())?;
        if !self.buckets.contains(&bucket) {
            return Ok(false);
        }
        let found = patiently(async || {
            let request = connection.request(proto::GetRequest {
                bucket: bucket.as_str().to_owned(),
                key: key.bytes().clone(),
                ..proto::GetRequest::default()
            });
            Ok(connection.kv().get(request).await?.into_inner())
        });
        let found = found.await?;
        let live = Context::decode(found.context, &Key::new(bucket, key.bytes().clone())?)?;
        let saved = object.context();
        let is_news = object.versions().any(|(dot, _)| !live.covers(dot));
        let is_later = live.clock().all(|(actor, n)| saved.count_of(actor) >= n);
        Ok(!found.values.is_empty() && is_news && !is_later)
    }
}
