//! Three zones of three nodes on this machine, 60 ms apart, with clients in the first zone.
//!
//! ```text
//! cargo bench --bench zones
//! ```
//!
//! Each node of that zone has one client, which puts a new key, gets it, and pauses. Nothing is retried. `REJOIN` selects another
//! binary.
//!
//! Crossings are all bytes that pass between zones, gossip and acknowledgements included, divided by the bytes of the values put.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::join_all;
use rand::Rng as _;
use rejoin_cli::connection::Connection;
use rejoin_server::config::StorageEngine;
use rejoin_testkit::local::{ClusterPlan, LocalCluster, Wiring, zones_in_turns};
use rejoin_testkit::proxy::Flow;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const NODES: usize = 9;
const ZONES: [&str; 3] = ["z1", "z2", "z3"];
const ROUND_TRIP: Duration = Duration::from_millis(60);
const VALUE_BYTES: usize = 16 * 1024;
/// Keeps the load below what nine nodes on one machine can serve.
const PAUSE: Duration = Duration::from_millis(50);
const RUN: Duration = Duration::from_secs(8);
/// The load runs for so long before a fault, and the background writes after the load.
const MARGIN: Duration = Duration::from_secs(2);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq)]
enum RemoteZone {
    Up,
    Silent,
    Killed,
}

/// One put, and the get after it.
struct Turn {
    put: Duration,
    get: Duration,
    failures: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let binary = std::env::var_os("REJOIN").unwrap_or(env!("CARGO_BIN_EXE_rejoin").into());
    let plan = ClusterPlan {
        binary: binary.into(),
        folder: folder.path().to_owned(),
        nodes: NODES,
        spares: 0,
        wiring: Wiring::Links,
        storage: StorageEngine::Sled,
        shards: [1, 1],
        settings: Vec::new(),
        certificates: Vec::new(),
    };
    let mut cluster =
        LocalCluster::start_in_zones(plan, &zones_in_turns(NODES, ZONES.len())).await?;
    settle(&cluster).await?;
    create_buckets(&connect(&cluster, 0).await?).await?;
    println!(
        "| Bucket | Third zone | Requests | Failed | Median get | Median put | Longest | Crossings |\n|---|---|---|---|---|---|---|---|"
    );
    for (bucket, remote) in [
        ("plain", RemoteZone::Up),
        ("local", RemoteZone::Up),
        ("two-zones", RemoteZone::Up),
        ("local", RemoteZone::Silent),
        ("two-zones", RemoteZone::Silent),
        ("local", RemoteZone::Killed),
    ] {
        settle(&cluster).await?;
        measure(&mut cluster, bucket, remote).await?;
    }
    ensure!(
        cluster.stop().await?.is_empty(),
        "a node did not stop cleanly"
    );
    Ok(())
}

async fn connect(cluster: &LocalCluster, place: usize) -> Result<Connection> {
    Connection::to(&cluster.url(place), REQUEST_TIMEOUT).await
}

async fn create_buckets(node: &Connection) -> Result<()> {
    let local = |write_zones| proto::Properties {
        replicas_per_zone: Some(3),
        quorum: proto::Quorum::Local.into(),
        write_zones: Some(write_zones),
        ..Default::default()
    };
    for (bucket, properties) in [
        ("plain", None),
        ("local", Some(local(0))),
        ("two-zones", Some(local(2))),
    ] {
        let request = proto::CreateBucketRequest {
            bucket: bucket.to_owned(),
            properties,
            allow_unlawful: false,
        };
        node.buckets().create(request).await?;
    }
    Ok(())
}

fn set_border(cluster: &LocalCluster, zone: &str, flow: Flow) {
    for (inside, outside) in cluster.border(zone) {
        cluster.links().set_flow(inside, outside, flow);
        cluster.links().set_flow(outside, inside, flow);
    }
}

fn bytes_crossed(cluster: &LocalCluster) -> u64 {
    let pairs = ZONES
        .iter()
        .flat_map(|zone| cluster.border(zone))
        .filter(|(one, other)| one < other);
    pairs
        .map(|(one, other)| cluster.links().bytes_between(one, other))
        .sum()
}

/// Restores the links, and waits until all nodes agree, reach each other and have delivered their hints.
async fn settle(cluster: &LocalCluster) -> Result<()> {
    for zone in ZONES {
        set_border(cluster, zone, Flow::Distant(ROUND_TRIP / 2));
    }
    let begun = Instant::now();
    loop {
        let mut all = Vec::new();
        for place in 0..NODES {
            let node = connect(cluster, place).await?;
            all.push(
                node.cluster()
                    .status(proto::StatusRequest {})
                    .await?
                    .into_inner(),
            );
        }
        let is_settled = |status: &proto::StatusResponse| {
            status.metadata_hash == all[0].metadata_hash
                && status.counters["hints_pending"] == 0
                && status
                    .peers
                    .iter()
                    .all(|peer| peer.is_connected && !peer.is_suspected)
        };
        if all.iter().all(is_settled) {
            return Ok(());
        }
        ensure!(
            begun.elapsed() < SETTLE_TIMEOUT,
            "the cluster does not settle"
        );
        sleep(Duration::from_millis(250)).await;
    }
}

async fn measure(cluster: &mut LocalCluster, bucket: &str, remote: RemoteZone) -> Result<()> {
    let mut clients = Vec::new();
    for place in cluster.places_in(ZONES[0]) {
        clients.push(client(connect(cluster, place).await?, bucket));
    }
    let before = bytes_crossed(cluster);
    let (turns, struck) = tokio::join!(join_all(clients), strike(cluster, remote));
    struck?;
    sleep(MARGIN).await;
    let turns = Vec::from_iter(turns.into_iter().flatten());
    let longest = turns
        .iter()
        .map(|turn| turn.get.max(turn.put))
        .max()
        .context("no request was made")?;
    let median = |time: fn(&Turn) -> Duration| {
        let mut times = Vec::from_iter(turns.iter().map(time));
        times.sort_unstable();
        times[times.len() / 2].div_duration_f64(ROUND_TRIP)
    };
    println!(
        "| {bucket} | {remote:?} | {} | {} | {:.2} RTT | {:.2} RTT | {} ms | {:.2} |",
        2 * turns.len(),
        turns.iter().map(|turn| turn.failures).sum::<usize>(),
        median(|turn| turn.get),
        median(|turn| turn.put),
        longest.as_millis(),
        (bytes_crossed(cluster) - before) as f64 / (turns.len() * VALUE_BYTES) as f64,
    );
    Ok(())
}

async fn strike(cluster: &mut LocalCluster, remote: RemoteZone) -> Result<()> {
    sleep(MARGIN).await;
    match remote {
        RemoteZone::Up => {}
        RemoteZone::Silent => set_border(cluster, ZONES[2], Flow::Stalled),
        RemoteZone::Killed => {
            for place in cluster.places_in(ZONES[2]) {
                cluster.kill(place).await?;
            }
        }
    }
    Ok(())
}

/// A get that does not return the value just put counts as failed.
async fn client(node: Connection, bucket: &str) -> Vec<Turn> {
    let end = Instant::now() + RUN;
    let mut turns = Vec::new();
    while Instant::now() < end {
        let mut value = vec![0; VALUE_BYTES];
        rand::rng().fill_bytes(&mut value);
        let value = Bytes::from(value);
        let get = proto::GetRequest {
            bucket: bucket.to_owned(),
            key: value.slice(..16),
            ..Default::default()
        };
        let put = proto::PutRequest {
            bucket: bucket.to_owned(),
            key: get.key.clone(),
            value: value.clone(),
            ..Default::default()
        };
        let begun = Instant::now();
        let is_stored = node.kv().put(node.request(put)).await.is_ok();
        let put = begun.elapsed();
        let got = node.kv().get(node.request(get)).await;
        let get = begun.elapsed() - put;
        let is_found =
            got.is_ok_and(|got| matches!(&got.get_ref().values[..], [one] if one.value == value));
        turns.push(Turn {
            put,
            get,
            failures: usize::from(!is_stored) + usize::from(!is_found),
        });
        sleep(PAUSE).await;
    }
    turns
}
