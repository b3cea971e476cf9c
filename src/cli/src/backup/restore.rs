//! `rejoin backup restore`: reads a backup to its end, and then merges all that is in it into a running cluster.
//!
//! A bucket or plugin that is there already stays as it is. A record is merged into all copies of its owners, never put
//! in the place of one, so it can be repeated, also after it was interrupted.
//!
//! Invariant: what is told as restored is on the disks of all its owners.

use super::chain::{BackupChain, ChainItem, ChainTip};
use super::diverged::DivergedDocuments;
use super::laws::MergeOnPutOff;
use super::restore_requests::{RestoreRequests, patiently};
use super::verify::{ContentsView, VerifiedBackup, verify};
use crate::arguments::Server;
use crate::arguments::backup::RestoreArgs;
use crate::connection::Connection;
use crate::plugin::push_restored;
use crate::progress::ProgressLine;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::bucket::zones::Zoning;
use rejoin_core::bucket::{MergeOff, Properties};
use rejoin_core::escape::one_line;
use rejoin_core::limits::operations::BACKUP_PIECE_BYTES;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::{BucketName, Digest};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_wire::bucket as wire;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::time::Duration;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt as _;

/// Bytes of the records of one request.
const BATCH_BYTES: usize = 8 * 1024 * 1024;
/// The owners sync their disks before they answer.
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The reasons with which a node refuses merge on put: the resolver breaks a law, fails on its own samples or is not
/// deterministic, or the check could not finish.
const LAW_CHECK_REASONS: [&str; 4] = ["UNLAWFUL_RESOLVER", "P052", "P070", "P071"];

pub async fn run(arguments: RestoreArgs, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let tip = ChainTip::find(&arguments.location)?.spooled()?;
    let verified = verify(tip.open()?, None, format).await?;
    let contents = ContentsView::new(&verified.catalog, verified.totals);
    format.note(format_args!("whole: {contents}"));
    if verified.totals.merges > 0 {
        format.note(format_args!(
            "merges older than their bucket's --retain cannot be undone after the restore"
        ));
    }
    let records_left_out = verified.generations.records_left_out();
    if records_left_out > 0 {
        errln!("{records_left_out} records belong to removed buckets, and are left out");
    }
    let connection = Connection::open(server).await?;
    let mut restore = Restore {
        connection,
        there: BTreeSet::new(),
        requests: RestoreRequests::default(),
        buckets_created: 0,
        plugins_pushed: 0,
        merge_on_put_off: Vec::new(),
        n: arguments.n,
        drops_zones: arguments.without_zones,
        merges_documents: arguments.merge_documents,
        diverged: DivergedDocuments::default(),
    };
    let outcome = restore
        .chain(tip.open()?, &verified, ProgressLine::new(format))
        .await;
    let records = restore.requests.restored();
    outcome.with_context(|| {
        format!(
            "{records} of {} records are restored; it is safe to restore again",
            verified.totals.records
        )
    })?;
    format.print(&RestoreView::new(&restore, records_left_out));
    restore.diverged.check()
}

views! {
    struct RestoreView from (restore: &Restore, left_out: u64) {
        records: u64 = restore.requests.restored(),
        buckets_created: u64,
        plugins_pushed: u64,
        merge_on_put_off: Vec<MergeOnPutOff>,
        records_left_out: u64 = left_out,
    } => "restored: {records} records, {buckets_created} buckets and {plugins_pushed} plugins that were missing"
}

struct Restore {
    connection: Connection,
    /// Plugins that the cluster has.
    there: BTreeSet<Digest>,
    requests: RestoreRequests,
    buckets_created: u64,
    plugins_pushed: u64,
    merge_on_put_off: Vec<MergeOnPutOff>,
    /// Replaces the N of the buckets that are created.
    n: Option<u8>,
    /// The buckets are created without their zone settings.
    drops_zones: bool,
    merges_documents: bool,
    diverged: DivergedDocuments,
}

impl Restore {
    async fn chain(
        &mut self,
        mut chain: BackupChain,
        verified: &VerifiedBackup,
        mut progress: ProgressLine,
    ) -> anyhow::Result<()> {
        let total = verified.totals.records;
        self.there = self.plugins().await?;
        let catalog = chain.catalog().clone();
        let mut item = chain.item()?;
        while let Some(ChainItem::Plugin(digest, bytes)) = item {
            let mut bound = catalog.buckets().flat_map(|(_, bucket)| bucket.plugins());
            match self.plugin(digest, bytes).await {
                Err(error) if !bound.any(|bound| bound == digest) => {
                    errln!("left out, since no bucket is bound to it: {error:#}")
                }
                pushed => pushed?,
            }
            item = chain.item()?;
        }
        self.buckets(&catalog).await?;
        let rest = std::iter::from_fn(|| chain.item().transpose());
        let mut items = item.into_iter().map(anyhow::Ok).chain(rest.fuse());
        let mut batch = read_batch(&mut items, verified, self.requests.size()).await?;
        let connection = &self.connection;
        while !batch.is_empty() {
            let passed = self.diverged.sift(batch, connection).await?;
            let reading = read_batch(&mut items, verified, self.requests.size());
            let sending = self.requests.send(&passed, async |records: &[Bytes]| {
                send_request(connection, records).await
            });
            let (sent, next) = futures_util::future::join(sending, reading).await;
            sent?;
            batch = next?;
            let restored = self.requests.restored();
            progress.show(&format!("restored {restored} of {total} records"));
        }
        Ok(())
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
            let pushed =
                patiently(async || push_restored(bytes.clone(), &self.connection).await).await;
            pushed.with_context(|| format!("uploading the plugin {digest}"))?;
            self.plugins_pushed += 1;
        }
        Ok(())
    }

    async fn buckets(&mut self, catalog: &Catalog) -> anyhow::Result<()> {
        for (name, saved) in catalog.buckets() {
            let mut properties = catalog.restricted(saved);
            // It counts only if the bucket is created with merge on put off.
            let is_wanted = saved.merge_on_put || catalog.withholds_merging(saved);
            properties.merge_off = is_wanted.then_some(MergeOff::Withheld);
            if self.drops_zones {
                properties.zoning = Zoning::default();
            }
            if let Some(n) = self.n {
                set_replicas(&mut properties, n);
            }
            let resolver = saved.policy.resolver().filter(|_| saved.merge_on_put);
            let incident = resolver.and_then(|resolver| catalog.incident_of(resolver));
            let mut finding = incident.map(|(_, incident)| incident.finding.to_string());
            let mut created = patiently(async || self.bucket(name, &properties).await).await;
            // The check may be stronger than the one that the resolver once passed (invariant 10).
            if let Err(error) = &created
                && properties.merge_on_put
                && let Some(message) = law_check_refusal(error)
            {
                finding = Some(message);
                properties.merge_on_put = false;
                created = patiently(async || self.bucket(name, &properties).await).await;
            }
            let is_created = created.with_context(|| {
                let flags = if properties.zoning == Zoning::default() {
                    "--n"
                } else {
                    "--n or --without-zones"
                };
                format!(
                    "creating the bucket {name}; pass {flags}, or create it with other properties, and restore again"
                )
            })?;
            if !is_created {
                if saved.merges_edits() && !self.merges_documents {
                    self.diverged.buckets.insert(name.clone());
                }
                continue;
            }
            self.buckets_created += 1;
            if properties.n < saved.n || properties.zoning != saved.zoning {
                errln!(
                    "warning: the bucket {name} is restored with N = {}, and is less protected than it was",
                    properties.n
                );
            }
            if saved.zoning.is_per_zone && self.drops_zones {
                errln!(
                    "{name}: it had N = {} in each zone, and now has N = {} in all; raise that with `rejoin bucket set {name} --n COUNT`",
                    saved.n,
                    properties.n
                );
            }
            if let Some(finding) = finding {
                let bucket = name.to_string();
                let off = MergeOnPutOff { bucket, finding };
                errln!("{off}");
                self.merge_on_put_off.push(off);
            }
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
                anyhow::ensure!(
                    merges_edits(&found) == wanted.edits(),
                    "it exists, but only one of it and the backup's bucket was created with `--edits`"
                );
                let existing = found.properties.clone().unwrap_or_default();
                anyhow::ensure!(
                    existing.r#type == wanted.r#type && existing.exact() == wanted.exact(),
                    "it exists with another `--type` or `--exact` than the backup's bucket, so it would misread the records"
                );
                if found.properties.as_ref() != Some(&wanted) {
                    errln!(
                        "the bucket {name} already exists with other properties, and keeps them"
                    );
                }
                if found
                    .properties
                    .is_some_and(|found| found.validator.is_some())
                {
                    errln!(
                        "{name}: warning: the bucket's validator does not check restored records; `rejoin bucket validate {name} --plugin NAME` lists those that it would refuse"
                    );
                } else if wanted.validator.is_some() {
                    errln!(
                        "{name}: warning: the backup has a validator, but the existing bucket stays without one"
                    );
                }
                return Ok(false);
            }
            Err(status) if status.code() == Code::NotFound => {}
            Err(status) => return Err(status.into()),
        }
        let request = proto::CreateBucketRequest {
            bucket: name.as_str().to_owned(),
            properties: Some(wanted),
            allow_unlawful: false,
        };
        let mut request = self.connection.binding_request(request);
        request.metadata_mut().insert(wire::RESTORED, 1.into());
        if properties.merge_off == Some(MergeOff::Withheld) {
            request
                .metadata_mut()
                .insert(wire::MERGE_WITHHELD, 1.into());
        }
        let created = self.connection.buckets().create(request).await?;
        for warning in &created.get_ref().warnings {
            errln!("{name}: warning: {}", one_line(warning));
        }
        Ok(true)
    }
}

fn merges_edits(bucket: &proto::Bucket) -> bool {
    bucket
        .properties
        .as_ref()
        .is_some_and(proto::Properties::edits)
}

/// Gives a bucket N replicas, in each zone if it keeps them per zone. Read and write quorums that overlapped still do.
fn set_replicas(properties: &mut Properties, n: u8) {
    let overlap = |it: &Properties| it.r.saturating_add(it.w) > it.n;
    let overlapped = overlap(properties);
    properties.n = n;
    let Properties { r, w, pr, pw, .. } = properties;
    for quorum in [r, w, pr, pw] {
        *quorum = n.min(*quorum);
    }
    if overlapped && !overlap(properties) {
        let majority = n / 2 + 1;
        properties.r = properties.r.max(majority);
        properties.w = properties.w.max(majority);
    }
    properties.dw = properties.dw.map(|dw| dw.min(properties.w));
}

/// The node's message, if its law check refused a request.
fn law_check_refusal(error: &anyhow::Error) -> Option<String> {
    let status: &Status = error.downcast_ref()?;
    let reason = status.get_details_error_info()?.reason;
    LAW_CHECK_REASONS
        .contains(&reason.as_str())
        .then(|| status.message().to_owned())
}

/// The next records to restore; none at the end of the backup.
async fn read_batch(
    items: &mut impl Iterator<Item = anyhow::Result<ChainItem>>,
    verified: &VerifiedBackup,
    records_max: usize,
) -> anyhow::Result<Vec<BackupRecord>> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < records_max
        && bytes < BATCH_BYTES
        && let Some(item) = items.next()
    {
        let (ChainItem::Hint(saved) | ChainItem::Record(_, saved)) = item? else {
            anyhow::bail!("the backup has a plugin among its records");
        };
        if verified.generations.is_latest(&saved) {
            let logged = saved.replaced.iter().map(|entry| entry.size_bytes());
            bytes += saved.key.bytes().len() + saved.object.size_bytes() + logged.sum::<usize>();
            batch.push(saved);
        }
        // Reading blocks, and shares its task with the request for the batch before.
        tokio::task::coop::consume_budget().await;
    }
    Ok(batch)
}

async fn send_request(connection: &Connection, records: &[Bytes]) -> anyhow::Result<()> {
    let pieces: Vec<proto::RecordPiece> = records.iter().flat_map(pieces).collect();
    let mut request = Request::new(tokio_stream::iter(pieces));
    request.set_timeout(BATCH_TIMEOUT);
    connection.backups().restore(request).await?;
    Ok(())
}

fn pieces(record: &Bytes) -> impl Iterator<Item = proto::RecordPiece> + '_ {
    let length = record.len();
    (0..length).step_by(BACKUP_PIECE_BYTES).map(move |at| {
        let end = length.min(at + BACKUP_PIECE_BYTES);
        proto::RecordPiece {
            gap: false,
            partition: 0, // The owners follow from the key.
            bytes: record.slice(at..end),
            more: end < length,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorums_follow_a_new_n_and_overlap_if_they_did() {
        for ((n, r, w), wanted) in [
            ((3, 2, 2), (1, 1, 1)),
            ((3, 2, 2), (5, 3, 3)),
            ((1, 1, 1), (3, 2, 2)),
            ((3, 1, 1), (5, 1, 1)),
            ((3, 1, 3), (2, 1, 2)),
        ] {
            let mut it = Properties {
                n,
                r,
                w,
                pw: w,
                dw: Some(w),
                ..Properties::default()
            };
            set_replicas(&mut it, wanted.0);
            assert_eq!((it.n, it.r, it.w), wanted);
            assert_eq!(it.check(), Ok(()));
        }
    }
}
