//! The operations of a benchmark as ordinary calls of the Rust client, which routes, pipelines and retries them.
//!
//! Invariant: each operation is one call of the client's public interface, as an application would make it.

use super::tally::{BenchReply, CallOutcome};
use super::workload::{BenchOperation, INCREMENT, SCAN_ITEMS, Workload};
use crate::arguments::Server;
use bytes::Bytes;
use rejoin_client::{Bucket, Client, Error, KeyScan, OpaqueContext, Options};
use std::time::Duration;

pub async fn connect(server: &Server) -> anyhow::Result<Client> {
    let options = Options {
        tls: server.trust.load()?,
        token: server.credential.load()?,
        deadline: Duration::from_millis(server.timeout_ms),
        ..Options::default()
    };
    Ok(Client::with_options([&server.server], options).await?)
}

pub async fn call(bucket: &Bucket, operation: &BenchOperation, workload: &Workload) -> CallOutcome {
    try_call(bucket, operation, workload)
        .await
        .map_err(|error| match error {
            Error::Refused { reason, .. } | Error::NotStored { reason, .. } => reason,
            Error::UnknownOutcome { .. } => "OUTCOME_UNKNOWN".to_owned(),
            Error::Unanswered { .. } | Error::Behind | Error::NoRing { .. } => {
                "NO_ANSWER".to_owned()
            }
        })
}

async fn try_call(
    bucket: &Bucket,
    operation: &BenchOperation,
    workload: &Workload,
) -> Result<BenchReply, Error> {
    let key = workload.key_bytes(operation.key());
    let mut is_merged = false;
    let (context, versions) = match operation {
        BenchOperation::Get { .. } | BenchOperation::Refresh { .. } => {
            let read = bucket.get(key).await?;
            (read.context.0, read.found.values().len())
        }
        BenchOperation::Put { value, context, .. } => {
            let context = OpaqueContext(context.clone());
            let written = bucket.put(key, value.clone()).context(context).await?;
            is_merged = written.merged.is_some();
            (written.context.0, written.siblings as usize)
        }
        BenchOperation::Increment { .. } => (bucket.apply(key, INCREMENT).await?.context.0, 1),
        BenchOperation::Scan { key } => {
            let scan = bucket.scan(workload.collection_prefix(*key)).reverse();
            (Bytes::new(), count(scan, SCAN_ITEMS).await?)
        }
        BenchOperation::Range { items, .. } => (
            Bytes::new(),
            count(bucket.scan("").start(key), *items).await?,
        ),
    };
    Ok(BenchReply {
        context,
        versions,
        is_merged,
    })
}

async fn count(scan: KeyScan, limit: u32) -> Result<usize, Error> {
    let mut scan = scan.limit(limit.into());
    let mut items = 0;
    while scan.next().await?.is_some() {
        items += 1;
    }
    Ok(items)
}
