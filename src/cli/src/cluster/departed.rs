//! `rejoin cluster departed`: what a node that left the cluster holds and the members do not have.
//!
//! Reads the records of the asked node alone, as a backup does, and compares each with what a member answers. Changes
//! nothing: `rejoin backup create` at the asked node and `rejoin backup restore` at a member merge it.
//!
//! Invariant: a record whose versions are all known to the cluster, be it as replaced or deleted, is not listed; one whose
//! tombstone the cluster has removed is.

use crate::arguments::Server;
use crate::backup::sources::{BackupSource, unite_partition};
use crate::connection::Connection;
use crate::output::each;
use crate::progress::ProgressLine;
use crate::readable;
use rejoin_core::causality::context::Context;
use rejoin_core::escape::escape;
use rejoin_core::names::Key;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use tonic::Code;

pub async fn run(
    connection: &Connection,
    server: &Server,
    member: Option<&str>,
    keys_max: usize,
) -> anyhow::Result<()> {
    let request = connection.request(proto::StatusRequest {});
    let status = connection.cluster().status(request).await?.into_inner();
    let request = connection.request(proto::OutlineRequest {
        without: Vec::new(),
    });
    let outline = connection.backups().outline(request).await?.into_inner();
    let member = match member {
        Some(url) => Some(Connection::open_at(url, server).await?),
        None => None,
    };
    let own = Connection::open_at(&server.server, server).await?;
    let mut sources = [BackupSource::new(status.node.clone(), own, Vec::new())];
    let mut held: BTreeSet<Key> = BTreeSet::new();
    let mut only_here = Vec::new();
    let mut count = 0_u64;
    let mut progress = ProgressLine::new(server.format());
    for partition in 0..=outline.partition_count {
        progress.show(&format!(
            "{partition} of {} partitions read",
            outline.partition_count
        ));
        let mut records = Vec::new();
        let take = |record: BackupRecord| {
            records.push(record);
            Ok(())
        };
        // Last comes what it keeps for others.
        match partition == outline.partition_count {
            true => sources[0].hints(take).await?,
            false => unite_partition(&mut sources, partition, take).await?,
        }
        anyhow::ensure!(
            !sources.iter().any(BackupSource::take_gap),
            "a block of the node's database is damaged; `rejoin backup create` at that node saves the rest"
        );
        for record in records {
            if record.object.values().next().is_none()
                || !is_missing(&record, member.as_ref()).await?
            {
                continue;
            }
            if held.len() < keys_max && held.insert(record.key.clone()) {
                only_here.push(record.key.clone());
            }
            count += 1;
        }
    }
    drop(progress);
    let view = DepartureView::new(&status, count, &only_here, member.as_ref());
    server.format().print(&view);
    Ok(())
}

/// Whether the cluster does not know some version of the record.
async fn is_missing(record: &BackupRecord, member: Option<&Connection>) -> anyhow::Result<bool> {
    let Some(member) = member else {
        return Ok(true);
    };
    let key = record.key.clone().within(record.key.bucket().of(0));
    let request = member.request(proto::GetRequest {
        bucket: key.bucket().to_string(),
        key: key.bytes().clone(),
        with_siblings: true,
        // A key that the cluster cannot show counts as missing.
        allow_partial: true,
        ..proto::GetRequest::default()
    });
    let found = match member.kv().get(request).await {
        Ok(found) => found.into_inner(),
        Err(status) if status.code() == Code::NotFound => return Ok(true), // There is no such bucket.
        Err(status) => return Err(status.into()),
    };
    let context = Context::decode(found.context, &key).unwrap_or_default();
    let mut versions = record.object.versions();
    Ok(versions
        .any(|(dot, version)| !version.is_tombstone() && context.count_of(dot.actor) < dot.counter))
}

views! {
    struct DepartureView from (status: &proto::StatusResponse, records: u64, keys: &[Key], member: Option<&Connection>) {
        node: String,
        departed: String,
        records: u64 = records,
        keys: Vec<KeyView> = each(keys, KeyView::new),
        #[serde(skip)]
        is_compared: bool = member.is_some(),
    }

    struct KeyView from (key: &Key) {
        bucket: String = key.bucket().of(0).to_string(),
        key: String = escape(key.bytes()),
    }
}

impl Display for DepartureView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { node, records, .. } = self;
        match self.departed.as_str() {
            "" => writeln!(f, "{node} has not left the cluster")?,
            how => writeln!(f, "{node} left the cluster by {how}")?,
        }
        let held = readable::count(*records, "record");
        match self.is_compared {
            true => writeln!(f, "it holds {held} that the members lack")?,
            false => writeln!(
                f,
                "it holds {held}; with --member URL, only those that the members lack are listed"
            )?,
        }
        for KeyView { bucket, key } in &self.keys {
            writeln!(f, "{bucket}  {key}")?;
        }
        if *records > 0 && !self.departed.is_empty() {
            writeln!(
                f,
                "to merge them into the cluster: `rejoin backup create` at this node, then `rejoin backup restore` at a member; keys that were deleted since come back as well"
            )?;
        }
        Ok(())
    }
}
