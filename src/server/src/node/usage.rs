//! Estimates what each bucket holds in the whole cluster, from the counts that the shards of all nodes keep.
//!
//! The counts of the nodes that answer are added, and divided by the copies of each partition that those nodes own. So each key
//! counts once, and a node that is down or too old only makes the sample smaller. While partitions move, the copies that are on
//! their way count too. No resting link is dialled: every scrape of every node would connect it to all others.
//!
//! Invariant: an estimate reads no record, and no caller waits for it longer than `REPORT_TIMEOUT`.

use super::Node;
use super::usage_estimate::UsageEstimate;
use crate::peers::client::client;
use crate::runtime::inbox::Input;
use futures_util::future::join_all;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketName, NodeId};
use rejoin_core::replica::usage::{Usage, UsageTable};
use rejoin_wire::proto::peer;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// How long an estimate is reused, so that many callers cost one call to each node.
const ESTIMATE_LIFE: Duration = Duration::from_secs(1);
/// How long a node has to report. Clients describe a bucket before they use it, so a stalled node must cost them little.
const REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// An estimate that is at most a second old.
pub async fn estimate(node: &Node) -> UsageEstimate {
    let mut cached = node.usage.0.lock().await;
    if let Some((at, estimate)) = &*cached
        && at.elapsed() < ESTIMATE_LIFE
    {
        return estimate.clone();
    }
    let snapshot = node.snapshot();
    let nodes = snapshot.placement.nodes().iter();
    let reports = join_all(nodes.map(|id| report_of(node, id))).await;
    let reports: Vec<_> = reports.into_iter().flatten().collect();
    let estimate = match &*cached {
        Some((_, last)) if reports.is_empty() => last.clone(),
        _ => combine(&snapshot, reports),
    };
    *cached = Some((Instant::now(), estimate.clone()));
    estimate
}

/// What this node's own copies hold.
pub async fn local(node: &Node) -> UsageTable {
    sum(node.shards.ask_all(Input::Usage).await)
}

/// Answers another node's call.
pub async fn serve(node: &Node) -> peer::UsageResponse {
    let buckets = local(node).await.into_iter();
    let buckets = buckets.map(|(bucket, usage)| peer::LocalUsage {
        bucket: bucket.as_str().to_owned(),
        keys: usage.keys,
        bytes: usage.bytes,
    });
    peer::UsageResponse {
        buckets: buckets.collect(),
    }
}

async fn report_of(node: &Node, id: &NodeId) -> Option<(NodeId, UsageTable)> {
    let report = async {
        if id == node.id() {
            return Some(local(node).await);
        }
        let mut peer = client(node.peers.link(id)?.channel()?);
        let reply = peer.usage(peer::UsageRequest {}).await.ok()?.into_inner();
        reply.buckets.into_iter().map(decode).collect()
    };
    let table = tokio::time::timeout(REPORT_TIMEOUT, report).await.ok()??;
    Some((id.clone(), table))
}

fn decode(reported: peer::LocalUsage) -> Option<(BucketName, Usage)> {
    let usage = Usage {
        keys: reported.keys,
        bytes: reported.bytes,
        ..Usage::default()
    };
    Some((BucketName::stored(&reported.bucket).ok()?, usage))
}

fn combine(snapshot: &Snapshot, reports: Vec<(NodeId, UsageTable)>) -> UsageEstimate {
    let (reporters, tables): (BTreeSet<NodeId>, Vec<UsageTable>) = reports.into_iter().unzip();
    let totals = sum(tables);
    let placement = &snapshot.placement;
    let partitions = placement.partitions();
    let mut copies_by_n = BTreeMap::new();
    let mut estimate = UsageTable::new();
    for (name, properties) in snapshot.catalog.buckets() {
        let stored = properties.stored_name(name);
        let Some(total) = totals.get(&stored) else {
            continue;
        };
        let copies = *copies_by_n
            .entry(properties.chosen_replicas())
            .or_insert_with(|| {
                let owners = partitions.all();
                let owners = owners.flat_map(|partition| {
                    placement.primaries(partition, properties.chosen_replicas())
                });
                owners.filter(|owner| reporters.contains(owner)).count() as u64
            });
        if copies > 0 {
            estimate.insert(stored, total.scaled(u64::from(partitions.count()), copies));
        }
    }
    UsageEstimate::new(estimate)
}

fn sum(tables: Vec<UsageTable>) -> UsageTable {
    let mut totals = UsageTable::new();
    for (bucket, usage) in tables.into_iter().flatten() {
        let total = totals.entry(bucket).or_default();
        *total = total.plus(usage);
    }
    totals
}
