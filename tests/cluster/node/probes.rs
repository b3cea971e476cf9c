//! `/livez`, `/startupz` and `/readyz`, through a start, outages and a stop.

use crate::harness::{Harness, putting, until};
use crate::node::metrics::{ask, health_of, sample};
use crate::node::settings::serve;
use rejoin_server::config::StorageEngine;
use rejoin_system::supervisor::BREAK_VARIABLE;
use rejoin_wire::proto::v1 as proto;
use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use rustix::process::{Pid, Signal, kill_process};
use std::net::{SocketAddr, TcpListener};
use tempfile::TempDir;
use tonic_health::pb::health_check_response::ServingStatus;

/// The statuses of `/livez`, `/startupz` and `/readyz`.
async fn statuses(address: SocketAddr) -> [u16; 3] {
    let status = async |path| ask(address, "GET", path).await.status;
    [
        status("/livez").await,
        status("/startupz").await,
        status("/readyz").await,
    ]
}

/// Waits until a probe's answer begins so.
pub async fn says(address: SocketAddr, path: &str, word: &str) {
    until(&format!("{path} says {word}"), async || {
        ask(address, "GET", path).await.body.starts_with(word)
    })
    .await;
}

pub fn address(harness: &Harness) -> SocketAddr {
    harness.cluster.metrics(0).expect("it has the listener")
}

/// Waits until the first node reaches so many members.
async fn reaches(harness: &Harness, members: f64) {
    until("it has noticed", async || {
        sample(harness, 0, "rejoin_members_up").await == members
    })
    .await;
}

async fn grpc_readiness_becomes(harness: &Harness, status: ServingStatus) {
    until(&format!("gRPC's readiness is {status:?}"), async || {
        health_of(harness, 0, "readiness").await == status
    })
    .await;
}

fn with_quorums(r: u32, w: u32) -> proto::Properties {
    proto::Properties {
        r: Some(r),
        w: Some(w),
        ..proto::Properties::default()
    }
}

#[tokio::test]
async fn a_node_is_ready_while_it_reaches_a_quorum_and_live_without_one() {
    let mut harness = Harness::of(3).await;
    let (node, at) = (harness.node(0).await, address(&harness));
    node.create("notes", proto::Properties::default()).await;
    node.create("strict", with_quorums(3, 3)).await;
    harness.all_agree().await;
    // Who is up is looked at once a second, so the start may still show.
    reaches(&harness, 3.0).await;
    says(at, "/readyz", "ready").await;
    harness.kill(2).await;
    reaches(&harness, 2.0).await;
    says(at, "/readyz", "ready").await;
    let put = node.try_put(putting("notes", "key", "with two")).await;
    put.expect("it is stored");
    assert_eq!(
        sample(&harness, 0, "rejoin_peer_up{peer=\"n3\"}").await,
        0.0
    );
    // This one keeps its connections, and answers nothing.
    harness.pause(1).await;
    says(at, "/readyz", "no quorum: this node reaches 1 of the 2").await;
    says(at, "/readyz?allow=read-only", "no quorum").await;
    assert_eq!(statuses(at).await, [200, 200, 503]);
    assert_eq!(sample(&harness, 0, "rejoin_members_down").await, 2.0);
    assert_eq!(sample(&harness, 0, "rejoin_serving").await, 0.0);
    let alone = node.try_put(putting("notes", "key", "alone")).await;
    alone.expect_err("the probe was right");
    grpc_readiness_becomes(&harness, ServingStatus::NotServing).await;
    assert_eq!(health_of(&harness, 0, "").await, ServingStatus::Serving);
    harness.cluster.resume(1);
    says(at, "/readyz", "ready").await;
    grpc_readiness_becomes(&harness, ServingStatus::Serving).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_alone_stays_ready_if_no_bucket_needs_another() {
    let mut harness = Harness::of(2).await;
    let node = harness.node(0).await;
    node.create("carts", with_quorums(1, 1)).await;
    reaches(&harness, 2.0).await;
    says(address(&harness), "/readyz", "ready").await;
    harness.kill(1).await;
    reaches(&harness, 1.0).await;
    assert_eq!(statuses(address(&harness)).await, [200, 200, 200]);
    let put = node.try_put(putting("carts", "anna", "milk")).await;
    put.expect("it is stored");
    harness.end().await;
}

/// The marker of the data folder is a pipe that never ends, so the node opens its database for ever.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_still_opens_its_database_is_live_and_not_started() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let marker = folder.path().join("marker");
    mknodat(CWD, &marker, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a pipe");
    // No ready line will tell the port. No other test listens on this address, so the port stays free.
    let free = TcpListener::bind("127.0.38.1:0").and_then(|free| free.local_addr());
    let at = free.expect("a free port");
    let variables = [
        ("REJOIN_METRICS", &*at.to_string()),
        ("TOKIO_WORKER_THREADS", "1"),
    ];
    let mut process = serve(folder.path(), &variables).spawn().expect("it starts");
    let mut held = None;
    until("it reads the marker", async || {
        held = open(&marker, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).ok();
        held.is_some()
    })
    .await;
    assert_eq!(statuses(at).await, [200, 503, 503]);
    assert_eq!(ask(at, "GET", "/metrics").await.status, 503);
    process.kill().await.expect("it ends");
}

/// A ready node, of which one part hangs from now on.
async fn hanging(how: &str, part: &str) -> (Harness, TempDir) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let order = format!("{how} {part} {}/break", folder.path().display());
    let settings = [(BREAK_VARIABLE, &*order), ("REJOIN_SYNC_TIMEOUT", "5s")];
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await;
    says(address(&harness), "/readyz", "ready").await;
    let file = folder.path().join(format!("break.{}", harness.process(0)));
    std::fs::write(&file, "").expect("written");
    until("the part hangs", async || !file.exists()).await;
    (harness, folder)
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_stops_is_live_and_not_ready_until_it_has_ended() {
    let (harness, _folder) = hanging("hang", "steward").await;
    let pid = Pid::from_raw(harness.process(0) as i32).expect("it runs");
    kill_process(pid, Signal::TERM).expect("it runs");
    let client = harness.cluster.url(0).replace("http://", "");
    until("the client listener is closed", async || {
        tokio::net::TcpStream::connect(&client).await.is_err()
    })
    .await;
    says(address(&harness), "/readyz", "stopping").await;
    assert_eq!(statuses(address(&harness)).await, [200, 200, 503]);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_shard_hangs_is_neither_live_nor_ready() {
    let (harness, _folder) = hanging("hang", "shard-0").await;
    says(address(&harness), "/livez", "stuck").await;
    assert_eq!(statuses(address(&harness)).await, [503, 200, 503]);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_only_request_thread_is_blocked_still_says_that_it_is_stuck() {
    let (harness, _folder) = hanging("freeze", "shard-0").await;
    says(address(&harness), "/livez", "stuck").await;
    assert_eq!(statuses(address(&harness)).await, [503, 200, 503]);
}
