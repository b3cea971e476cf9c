//! `rejoin backup restore`: reads a file to its end, and then merges all that is in it into a running cluster.
//!
//! A bucket or plugin that is there already stays as it is. A record is merged into all copies of its owners, never put
//! in the place of one, so it can be repeated, also after it was interrupted.
//!
//! Invariant: what is told as restored is on the disks of all its owners.

use super::block::Block;
use super::file::FileReader;
use super::verify::{ContentsView, VerifiedBackup, verify_file};
use crate::arguments::Server;
use crate::connection::Connection;
use crate::plugin::push;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::escape::one_line;
use rejoin_core::limits::operations::{BACKUP_PIECE_BYTES, RESTORE_RECORDS_MAX};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{BucketName, Digest};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_wire::bucket as wire;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::{Duration, Instant};
use tonic::{Code, Request, Status};

/// Bytes of the records of one request.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The owners sync their disks before they answer.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
const ATTEMPTS_MAX: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

pub async fn run(file: &Path, server: &Server) -> anyhow::Result<()> {
    let verified = verify_file(file)?;
    let contents = ContentsView::new(&verified.catalog, verified.totals);
    errln!("whole: {contents}");
    let connection = Connection::open(server).await?;
    let mut restore = Restore {
        connection,
        there: BTreeSet::new(),
        batch: Vec::new(),
        batch_bytes: 0,
        records: 0,
        buckets_created: 0,
        plugins_pushed: 0,
        progress_at: Instant::now(),
    };
    let outcome = restore.file(file, &verified).await;
    let records = restore.records;
    outcome.with_context(|| {
        format!(
            "{records} of {} records are restored; restore again, which repeats nothing that matters",
            verified.totals.records
        )
    })?;
    server.format().print(&RestoreView::new(&restore));
    Ok(())
}

views! {
    struct RestoreView from (restore: &Restore) {
        records: u64,
        buckets_created: u64,
        plugins_pushed: u64,
    } => "restored: {records} records, {buckets_created} buckets and {plugins_pushed} plugins that were missing"
}

struct Restore {
    connection: Connection,
    /// Plugins that the cluster has.
    there: BTreeSet<Digest>,
    batch: Vec<Bytes>,
    batch_bytes: usize,
    records: u64,
    buckets_created: u64,
    plugins_pushed: u64,
    progress_at: Instant,
}

impl Restore {
    async fn file(&mut self, file: &Path, verified: &VerifiedBackup) -> anyhow::Result<()> {
        self.there = self.plugins().await?;
        let open = File::open(file)?;
        let (mut reader, _) = FileReader::open(BufReader::new(open))?;
        let mut are_buckets_there = false;
        while let Some(block) = reader.block()? {
            if let Block::Plugin(digest, bytes) = block {
                let is_bound = verified
                    .catalog
                    .buckets()
                    .any(|(_, bucket)| bucket.plugins().any(|bound| bound == digest));
                match self.plugin(digest, bytes).await {
                    Err(error) if !is_bound => {
                        errln!("left out, since no bucket is bound to it: {error:#}")
                    }
                    pushed => pushed?,
                }
                continue;
            }
            let is_catalog = matches!(block, Block::Catalog(_));
            if !is_catalog && !are_buckets_there {
                self.buckets(&verified.catalog).await?;
                are_buckets_there = true;
            }
            if let Block::Records(records) = block {
                for saved in records {
                    self.record(&saved, verified.totals.records).await?;
                }
            }
        }
        self.send().await
    }

    async fn plugins(&self) -> anyhow::Result<BTreeSet<Digest>> {
        let listed = patiently(async || {
            let request = self.connection.request(proto::ListPluginsRequest {});
            Ok(self.connection.plugins().list(request).await?.into_inner())
        });
        let plugins = listed.await?.plugins.into_iter();
        let digest = |status: proto::PluginStatus| Digest::parse(&status.plugin?.digest);
        Ok(plugins.filter_map(digest).collect())
    }

    async fn plugin(&mut self, digest: Digest, bytes: Bytes) -> anyhow::Result<()> {
        if self.there.insert(digest) {
            let pushed = patiently(async || push(bytes.clone(), &self.connection).await).await;
            pushed.with_context(|| format!("uploading the plugin {digest}"))?;
            self.plugins_pushed += 1;
        }
        Ok(())
    }

    async fn buckets(&mut self, catalog: &Catalog) -> anyhow::Result<()> {
        for (name, properties) in catalog.buckets() {
            if let Some((_, incident)) = properties
                .policy
                .resolver()
                .and_then(|resolver| catalog.incident_of(resolver))
            {
                errln!(
                    "{name}: {}; if the bucket is created, it does not merge on put until `rejoin bucket set {name} --merge-on-put true`",
                    one_line(&incident.finding)
                );
            }
            let properties = &catalog.restricted(properties);
            let created = patiently(async || self.bucket(name, properties).await).await;
            let is_created = created.with_context(|| {
                format!(
                    "creating the bucket {name}; create it with other properties, and restore again"
                )
            })?;
            self.buckets_created += u64::from(is_created);
        }
        Ok(())
    }

    /// Whether the bucket had to be created.
    async fn bucket(&self, name: &BucketName, properties: &Properties) -> anyhow::Result<bool> {
        let request = proto::DescribeBucketRequest {
            bucket: name.as_str().to_owned(),
        };
        let request = self.connection.request(request);
        let wanted = wire::encode(properties);
        match self.connection.buckets().describe(request).await {
            Ok(found) => {
                let found = found.into_inner().bucket.unwrap_or_default();
                if found.properties.as_ref() != Some(&wanted) {
                    errln!("the bucket {name} is there with other properties, which it keeps");
                }
                return Ok(false);
            }
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status.into()),
        }
        let request = proto::CreateBucketRequest {
            bucket: name.as_str().to_owned(),
            properties: Some(wanted),
        };
        let mut request = Request::new(request);
        request.set_timeout(BATCH_TIMEOUT); // It may have a plugin compiled.
        self.connection.buckets().create(request).await?;
        Ok(true)
    }

    async fn record(&mut self, saved: &BackupRecord, total: u64) -> anyhow::Result<()> {
        let bytes = saved.encode();
        self.batch_bytes += bytes.len();
        self.batch.push(bytes);
        if self.batch_bytes >= BATCH_BYTES || self.batch.len() == RESTORE_RECORDS_MAX {
            self.send().await?;
            if self.progress_at.elapsed() >= PROGRESS_INTERVAL {
                self.progress_at = Instant::now();
                errln!("{} of {total} records", self.records);
            }
        }
        Ok(())
    }

    /// Sends what waits.
    async fn send(&mut self) -> anyhow::Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        if !batch.is_empty() {
            patiently(async || Ok(self.try_send(&batch).await?)).await?;
        }
        self.records += batch.len() as u64;
        Ok(())
    }

    async fn try_send(&self, batch: &[Bytes]) -> Result<(), Status> {
        let pieces: Vec<proto::RecordPiece> = batch.iter().flat_map(pieces).collect();
        let mut request = Request::new(tokio_stream::iter(pieces));
        request.set_timeout(BATCH_TIMEOUT);
        self.connection.backups().restore(request).await?;
        Ok(())
    }
}

/// Asks again if a node was away for a moment, or has just started and not heard from the others yet. Every step of a
/// restore may be repeated.
async fn patiently<T>(mut ask: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let mut failures = 1;
    loop {
        match ask().await {
            Err(error) if failures < ATTEMPTS_MAX && is_passing(&error) => {
                failures += 1;
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

fn is_passing(error: &anyhow::Error) -> bool {
    let code = error.downcast_ref::<Status>().map(Status::code);
    matches!(
        code,
        Some(
            Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted | Code::Cancelled
        )
    )
}

fn pieces(record: &Bytes) -> impl Iterator<Item = proto::RecordPiece> + '_ {
    let length = record.len();
    (0..length).step_by(BACKUP_PIECE_BYTES).map(move |at| {
        let end = length.min(at + BACKUP_PIECE_BYTES);
        proto::RecordPiece {
            partition: 0, // The owners follow from the key.
            bytes: record.slice(at..end),
            more: end < length,
        }
    })
}
