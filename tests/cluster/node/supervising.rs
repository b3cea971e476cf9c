//! What a node does when a part of it ends that nobody asked to, and how it stops when something does not end.
//!
//! The parts are broken by the variable that the supervisor reads for tests.
//!
//! Invariant: no test asserts how long anything takes; who ends by a limit says so in the log, and that is looked for.

use crate::harness::{Harness, Node, WAIT_MAX, error_info, getting, until};
use rejoin_server::config::StorageEngine;
use rejoin_system::supervisor::BREAK_VARIABLE;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::proto::v1::plugins_client::PluginsClient;
use rustix::process::{Pid, Signal, kill_process};
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// A cluster in which a part of one node can be broken.
struct Breakable {
    harness: Harness,
    file: PathBuf,
    _folder: TempDir,
}

impl Breakable {
    async fn of(nodes: usize, how: &str, part: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let file = folder.path().join("break");
        let order = format!("{how} {part} {}", file.display());
        // On a busy machine, a backtrace can hold up its thread until the peers hang up.
        let settings = [(BREAK_VARIABLE, order.as_str()), ("RUST_BACKTRACE", "0")];
        Self {
            harness: Harness::with_settings(StorageEngine::Sled, nodes, 0, &settings).await,
            file,
            _folder: folder,
        }
    }

    /// Breaks the part of the node at `place`, and waits until that has begun.
    async fn break_at(&self, place: usize) {
        let file = format!("{}.{}", self.file.display(), self.harness.process(place));
        std::fs::write(&file, "").expect("written");
        until("the part is broken", async || !Path::new(&file).exists()).await;
    }

    /// Waits until a node ends by itself, with status 1.
    async fn ended(&mut self, name: &str) {
        let ended = timeout(WAIT_MAX, self.harness.cluster.ended()).await;
        let ended = ended.expect("it ends").expect("it is waited for");
        assert_eq!((&*ended.name, ended.status.code()), (name, Some(1)));
    }
}

#[tokio::test]
async fn a_shard_that_panics_ends_its_node_with_the_reason_and_the_others_are_told() {
    let mut cluster = Breakable::of(3, "panic", "shard-0").await;
    let nodes = cluster.harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    cluster.harness.all_agree().await;
    nodes[1].put("notes", "key", "value").await;
    cluster.break_at(1).await;
    cluster.ended("n2").await;
    let why = "the task shard-0 panicked";
    let log = cluster.harness.log(1);
    assert!(
        log.contains(&format!("rejoin: the node stopped itself: {why}")),
        "{log}"
    );
    // By its own word, not by a connection that broke.
    for place in [0, 2] {
        let told = format!("n2 ends: {why}");
        cluster.harness.logs(place, &told).await;
    }
    let strict = proto::GetRequest {
        r: Some(2),
        ..getting("notes", "key")
    };
    let found = nodes[0].try_get(strict).await;
    found.expect("the two others go on");
    cluster.harness.restart(1).await;
    cluster.harness.all_connected().await;
    cluster.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn any_thread_or_task_that_ends_unasked_ends_its_node() {
    let parts = [
        ("panic", "steward", "the task steward panicked"),
        ("end", "dialler", "the task dialler ended"),
        ("panic", "clients", "the task clients panicked"),
        ("end", "nodes", "the task nodes ended"),
        ("end", "shard-0", "the task shard-0 ended"),
    ];
    for (how, part, why) in parts {
        let mut cluster = Breakable::of(1, how, part).await;
        cluster.break_at(0).await;
        cluster.ended("n1").await;
        let log = cluster.harness.log(0);
        assert!(
            log.contains(&format!("rejoin: the node stopped itself: {why}")),
            "{log}"
        );
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_stops_though_work_on_its_disk_never_ends() {
    let cluster = Breakable::of(1, "block", "scrubber").await;
    cluster.break_at(0).await;
    // `end` demands that it stops well, within the time after which it is killed.
    cluster.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_second_signal_ends_a_stop_that_hangs() {
    let mut cluster = Breakable::of(1, "hang", "steward").await;
    cluster.break_at(0).await;
    let pid = Pid::from_raw(cluster.harness.process(0) as i32).expect("it runs");
    kill_process(pid, Signal::TERM).expect("it runs");
    cluster.harness.logs(0, "stopping").await;
    kill_process(pid, Signal::INT).expect("it runs");
    cluster.ended("n1").await;
    let log = cluster.harness.log(0);
    assert!(
        log.contains("SIGINT came while the node was stopping"),
        "{log}"
    );
}

async fn channel(harness: &Harness) -> Channel {
    let endpoint = Endpoint::from_shared(harness.cluster.url(0)).expect("a URL");
    endpoint
        .connect()
        .await
        .expect("the node takes connections")
}

/// What a stream that waits for its client is told when the node stops.
fn check_told(status: &Status) {
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    let (reason, metadata) = error_info(status);
    assert_eq!(reason, "STOPPING");
    assert_eq!(metadata["outcome"], "not-stored");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn streams_in_which_nothing_is_said_are_told_of_a_stop_and_hold_nothing_up() {
    let cluster = Breakable::of(1, "end", "nothing").await;
    let node: Node = cluster.harness.node(0).await;
    let alone = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    };
    node.create("notes", alone).await;
    let channel = channel(&cluster.harness).await;
    let gets = tokio_stream::pending::<proto::GetRequest>();
    let gets = node.connection.kv().batch_get(Request::new(gets)).await;
    let mut gets = gets.expect("a stream").into_inner();
    let puts = tokio_stream::pending::<proto::PutRequest>();
    let puts = node.connection.kv().batch_put(Request::new(puts)).await;
    let mut puts = puts.expect("a stream").into_inner();
    let mut health = HealthClient::new(channel.clone());
    let service = String::new();
    let watched = health.watch(HealthCheckRequest { service }).await;
    let mut watched = watched.expect("a stream").into_inner();
    watched.message().await.expect("its first word");
    // An upload has no answer before it is whole, so it is only known to be under way once the rest is.
    let parts = tokio_stream::pending::<proto::PushRequest>();
    let mut plugins = PluginsClient::new(channel);
    let upload = tokio::spawn(async move { plugins.push(Request::new(parts)).await });
    let stop = async {
        check_told(&gets.message().await.expect_err("it is told"));
        check_told(&puts.message().await.expect_err("it is told"));
        while let Ok(Some(_)) = watched.message().await {}
        drop(
            upload
                .await
                .expect("no panic")
                .expect_err("it was not whole"),
        );
    };
    let ended = async {
        let pid = Pid::from_raw(cluster.harness.process(0) as i32).expect("it runs");
        kill_process(pid, Signal::TERM).expect("it runs");
        cluster.harness.logs(0, "stopped").await;
    };
    timeout(WAIT_MAX, async { tokio::join!(stop, ended) })
        .await
        .expect("in time");
    let log = cluster.harness.log(0);
    assert!(
        !log.contains("at the shutdown deadline were aborted"),
        "{log}"
    );
    cluster.harness.end().await;
}
