//! The commands of `rejoin cluster` that show the state of one node: `status`, `ring`, `preference`, `record`, `hints` and
//! `transfers`.
//!
//! Invariant: each sends one request, and changes nothing.

use crate::arguments::KeyArgs;
use crate::connection::Connection;
use crate::output::{Format, MergeView, SiblingView, each, hex64, lines};
use rejoin_core::escape::one_line;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

/// Buckets without enough owners that the text names.
const SHORTAGES_SHOWN: usize = 10;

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
        let (version, seconds, storage) = (&self.version, self.uptime_ms / 1000, &self.storage);
        writeln!(
            f,
            "{node}  rejoin {version}  up {seconds} s  storage {storage}"
        )?;
        writeln!(
            f,
            "ring {}  metadata {}",
            self.ring_hash, self.metadata_hash
        )?;
        for peer in &self.peers {
            let state = match (peer.is_connected, peer.is_suspected) {
                (false, _) => "NOT CONNECTED",
                (true, true) => "connected, suspected",
                (true, false) => "connected",
            };
            writeln!(f, "peer {}  {}  {state}", peer.node, peer.address)?;
        }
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
        let mut counters = self.counters.iter();
        counters.try_for_each(|(name, value)| writeln!(f, "{name} {value}"))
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
        for member in &self.members {
            let firsts = self.partitions.iter().filter_map(|owners| owners.first());
            let count = firsts.filter(|first| **first == member.node).count();
            writeln!(
                f,
                "{}  {}  weight {}  first of {count} partitions",
                member.node, member.address, member.weight
            )?;
        }
        Ok(())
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
        for (place, node) in (0..).zip(&self.nodes) {
            match place < self.n {
                true => writeln!(f, "{node}  primary")?,
                false => writeln!(f, "{node}  fallback")?,
            }
        }
        Ok(())
    }
}

pub async fn record(
    KeyArgs { bucket, key }: KeyArgs,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::LocalRecordRequest { bucket, key });
    let reply = connection.cluster().local_record(request).await?;
    format.print(&RecordView::new(reply.get_ref()));
    Ok(())
}

views! {
    struct RecordView from (record: &proto::LocalRecordResponse) {
        object_hash: String = hex64(record.object_hash),
        actors: u32,
        siblings: Vec<SiblingView> = each(&record.siblings, SiblingView::new),
        retained: Vec<MergeView> = each(&record.retained, MergeView::new),
    }
}

impl Display for RecordView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "object {}  {} actors", self.object_hash, self.actors)?;
        lines(f, "", &self.siblings)?;
        for merge in &self.retained {
            writeln!(f, "kept: {} was merged from", merge.dot)?;
            lines(f, "  ", &merge.inputs())?;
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
            writeln!(f, "nothing is kept for anybody")?;
        }
        for hints in &self.homes {
            let seconds = hints.waiting_ms / 1000;
            writeln!(
                f,
                "for {}: {} keys, {} bytes, waiting for {seconds} s",
                hints.home, hints.count, hints.bytes
            )?;
        }
        Ok(())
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
            writeln!(f, "nothing is moved")?;
        }
        for transfer in &self.transfers {
            writeln!(
                f,
                "partition {}  {}  {} keys moved  {} comparisons left",
                transfer.partition, transfer.stage, transfer.keys_moved, transfer.comparisons_left
            )?;
            if transfer.failures > 0 {
                let last = one_line(&transfer.last_failure);
                writeln!(f, "  failed {} times, lastly: {last}", transfer.failures)?;
            }
        }
        Ok(())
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
