//! The commands of `rejoin cluster` that show the state of one node: `status`, `ring`, `preference`, `record`, `hints` and
//! `transfers`.
//!
//! Invariant: none of them changes anything.

use super::obstacles::{ObstacleView, write_obstacles};
use crate::arguments::KeyArgs;
use crate::connection::Connection;
use crate::copying::CopyView;
use crate::output::{Format, MergeView, SiblingView, UsageView, each, hex64, lines};
use crate::plugin_names::PluginNames;
use crate::readable::{count, duration, size};
use crate::table::{Table, fields};
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

/// Buckets without enough owners that the text names.
const SHORTAGES_SHOWN: usize = 10;
/// The largest buckets, whose usage the text shows.
const BUCKETS_SHOWN: usize = 10;

pub async fn status(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::StatusRequest {});
    let reply = connection.cluster().status(request).await?;
    format.print(&StatusView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct StatusView from (status: &proto::StatusResponse) {
        node: String,
        version: String,
        uptime_ms: u64,
        storage: String,
        durable_available: bool,
        ring_hash: String = hex64(status.ring_hash),
        metadata_hash: String = hex64(status.metadata_hash),
        peers: Vec<PeerView> = each(&status.peers, PeerView::new),
        counters: BTreeMap<String, u64> = status.counters.clone().into_iter().collect(),
        departed: String,
        shortages: Vec<ShortageView> = each(&status.shortages, ShortageView::new),
        obstacles: Vec<ObstacleView> = each(&status.obstacles, ObstacleView::new),
        warnings: Vec<String>,
        usage: BTreeMap<String, UsageView> = status.usage.iter().map(|(bucket, usage)| (bucket.clone(), UsageView::new(usage))).collect(),
    }

    struct PeerView from (peer: &proto::Peer) {
        node: String,
        address: String,
        is_connected: bool,
        is_suspected: bool,
    }

    struct ShortageView from (shortage: &proto::Shortage) {
        bucket: String,
        n: u32,
        partitions: u32,
        #[serde(skip)]
        partitions_total: u32,
        owners_min: u32,
    }
}

impl Display for StatusView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { node, departed, .. } = self;
        if !departed.is_empty() {
            writeln!(
                f,
                "{node} left the cluster by {departed}; its data is kept, see `rejoin cluster departed`"
            )?;
        }
        writeln!(f, "node {node}")?;
        let facts = [
            ("version", self.version.clone()),
            ("uptime", duration(self.uptime_ms)),
            ("storage", self.storage.clone()),
            ("ring", self.ring_hash.clone()),
            ("metadata", self.metadata_hash.clone()),
        ];
        fields(f, &facts)?;
        if let Some(copying) = CopyView::new(|name| self.counters.get(name).copied()) {
            writeln!(f, "\nmoves and refills: {copying}")?;
        }
        if !self.peers.is_empty() {
            let peers = self.peers.iter().map(PeerView::row);
            write!(f, "\n{}", Table::new(["PEER", "ADDRESS", "STATE"], peers))?;
        }
        write_obstacles(f, self.obstacles.iter())?;
        self.write_usage(f)?;
        for short in self.shortages.iter().take(SHORTAGES_SHOWN) {
            writeln!(
                f,
                "bucket {} lacks owners: {} of {} partitions have fewer than n = {} that {node} reaches, the fewest {}",
                short.bucket, short.partitions, short.partitions_total, short.n, short.owners_min
            )?;
        }
        if let more @ 1.. = self.shortages.len().saturating_sub(SHORTAGES_SHOWN) {
            writeln!(f, "{more} more buckets lack owners; --json lists them all")?;
        }
        for warning in &self.warnings {
            writeln!(f, "warning: {}", one_line(warning))?;
        }
        let counters = self.counters.iter().filter(|(_, value)| **value > 0);
        let counters = counters.map(|(name, value)| match name.contains("bytes") {
            true => (name.as_str(), size(*value)),
            false => (name.as_str(), value.to_string()),
        });
        writeln!(f, "\nnon-zero counters:")?;
        fields(f, &counters.collect::<Vec<_>>())
    }
}

impl StatusView {
    fn write_usage(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut buckets = Vec::from_iter(&self.usage);
        if buckets.is_empty() {
            return Ok(());
        }
        buckets.sort_by_key(|(_, usage)| std::cmp::Reverse(usage.bytes));
        let rows = buckets
            .iter()
            .take(BUCKETS_SHOWN)
            .map(|(bucket, usage)| [(*bucket).clone(), usage.keys.to_string(), size(usage.bytes)]);
        write!(
            f,
            "\n{}",
            Table::new(["BUCKET", "KEYS (ESTIMATE)", "SIZE"], rows)
        )?;
        if let more @ 1.. = buckets.len().saturating_sub(BUCKETS_SHOWN) {
            writeln!(f, "and {more} more; see `rejoin bucket list`")?;
        }
        Ok(())
    }
}

impl PeerView {
    fn row(&self) -> [String; 3] {
        let state = match (self.is_connected, self.is_suspected) {
            (false, _) => "NOT CONNECTED",
            (true, true) => "connected, suspected",
            (true, false) => "connected",
        };
        [self.node.clone(), self.address.clone(), state.to_owned()]
    }
}

pub async fn ring(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::RingRequest {});
    let reply = connection.cluster().ring(request).await?;
    format.print(&RingView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct RingView from (ring: &proto::RingResponse) {
        ring_hash: String = hex64(ring.ring_hash),
        members: Vec<MemberView> = each(&ring.members, MemberView::new),
        partitions: Vec<Vec<String>> = each(&ring.partitions, |owners| owners.nodes.clone()),
        zone_partitions: Vec<Vec<String>> = each(&ring.partitions, |owners| owners.zone_nodes.clone()),
    }

    struct MemberView from (member: &proto::Member) {
        node: String,
        weight: u32,
        zone: String,
        address: String,
    }
}

impl Display for RingView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let count = self.partitions.len();
        writeln!(f, "ring {}  {count} partitions", self.ring_hash)?;
        let row = |member: &MemberView| {
            let firsts = self.partitions.iter().filter_map(|owners| owners.first());
            let firsts = firsts.filter(|first| **first == member.node).count();
            let (node, address) = (member.node.clone(), member.address.clone());
            [
                node,
                address,
                member.weight.to_string(),
                member.zone.clone(),
                firsts.to_string(),
            ]
        };
        let headings = ["NODE", "ADDRESS", "WEIGHT", "ZONE", "FIRST OWNER OF"];
        Table::new(headings, self.members.iter().map(row)).fmt(f)
    }
}

pub async fn preference(
    KeyArgs { bucket, key }: KeyArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::PreferenceListRequest { bucket, key });
    let reply = connection.cluster().preference_list(request).await?;
    format.print(&PreferenceView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct PreferenceView from (reply: &proto::PreferenceListResponse) {
        partition: u32,
        n: u32,
        nodes: Vec<String>,
    }
}

impl Display for PreferenceView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "partition {}", self.partition)?;
        let row = |(place, node): (u32, &String)| {
            let role = if place < self.n {
                "primary"
            } else {
                "fallback"
            };
            [node.clone(), role.to_owned()]
        };
        Table::new(["NODE", "ROLE"], (0..).zip(&self.nodes).map(row)).fmt(f)
    }
}

pub async fn record(
    KeyArgs { bucket, key }: KeyArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::LocalRecordRequest { bucket, key });
    let reply = connection.cluster().local_record(request).await?;
    let names = connection.plugin_names(format).await;
    format.print(&RecordView::new(reply.get_ref(), &names));
    Ok(())
}

views! {
    struct RecordView from (record: &proto::LocalRecordResponse, names: &PluginNames) {
        object_hash: String = hex64(record.object_hash),
        actors: u32,
        siblings: Vec<SiblingView> = SiblingView::all(&record.siblings, names),
        retained: Vec<MergeView> = each(&record.retained, |merge| MergeView::new(merge, names)),
    }
}

impl Display for RecordView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.actors == 0 && self.siblings.is_empty() {
            return writeln!(f, "this node has no record of the key");
        }
        writeln!(
            f,
            "object {}  {}",
            self.object_hash,
            count(self.actors, "actor")
        )?;
        lines(f, "", &self.siblings)?;
        for merge in &self.retained {
            merge.write(f, "")?;
        }
        Ok(())
    }
}

pub async fn hints(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::HintsRequest {});
    let reply = connection.cluster().hints(request).await?;
    format.print(&HintsView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct HintsView from (reply: &proto::HintsResponse) {
        homes: Vec<HomeView> = each(&reply.homes, HomeView::new),
    }

    struct HomeView from (hints: &proto::HintsOfHome) {
        home: String,
        count: u64,
        bytes: u64,
        waiting_ms: u64,
    }
}

impl Display for HintsView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.homes.is_empty() {
            return writeln!(f, "this node keeps no hints");
        }
        let row = |hints: &HomeView| {
            [
                hints.home.clone(),
                hints.count.to_string(),
                size(hints.bytes),
                duration(hints.waiting_ms),
            ]
        };
        let headings = ["FOR NODE", "KEYS", "SIZE", "WAITING"];
        Table::new(headings, self.homes.iter().map(row)).fmt(f)
    }
}

pub async fn transfers(connection: &Connection, format: Format) -> anyhow::Result<()> {
    let request = connection.request(proto::TransfersRequest {});
    let reply = connection.cluster().transfers(request).await?;
    format.print(&TransfersView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct TransfersView from (reply: &proto::TransfersResponse) {
        transfers: Vec<TransferView> = each(&reply.transfers, TransferView::new),
    }

    struct TransferView from (transfer: &proto::Transfer) {
        partition: u32,
        stage: &'static str = stage_name(transfer.stage()),
        keys_moved: u64,
        comparisons_done: u64,
        comparisons_left: u64,
        failures: u64,
        last_failure: String,
    }
}

impl Display for TransfersView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.transfers.is_empty() {
            return writeln!(f, "this node has no transfers");
        }
        let row = |transfer: &TransferView| {
            [
                transfer.partition.to_string(),
                transfer.stage.to_owned(),
                transfer.keys_moved.to_string(),
                transfer.comparisons_left.to_string(),
                transfer.failures.to_string(),
                transfer.last_failure.clone(),
            ]
        };
        let headings = [
            "PARTITION",
            "STAGE",
            "KEYS MOVED",
            "COMPARISONS LEFT",
            "FAILURES",
            "LAST FAILURE",
        ];
        Table::new(headings, self.transfers.iter().map(row)).fmt(f)
    }
}

fn stage_name(stage: proto::TransferStage) -> &'static str {
    match stage {
        proto::TransferStage::Unspecified => "unknown",
        proto::TransferStage::Copying => "copying",
        proto::TransferStage::Copied => "copied",
        proto::TransferStage::Releasing => "releasing",
        proto::TransferStage::Released => "released",
    }
}
