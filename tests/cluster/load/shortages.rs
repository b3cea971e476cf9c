//! What a node lacks for a while: file descriptors, which others take by connecting, and time on a processor.
//!
//! Invariant: who only connects takes nothing from clients, nodes and the disk, and what passes ends no node.

use crate::harness::{Harness, Node, WAIT_MAX, getting, putting, texts, until};
use crate::load::overload::client_address;
use rejoin_cli::connection::Connection;
use rejoin_core::limits::METRIC_CONNECTIONS_MAX;
use rejoin_server::config::StorageEngine;
use rejoin_system::descriptors::raise_limit;
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

/// What a node may have open here, and how many connections somebody opens to each of its listeners.
const FILES: usize = 400;
const IDLE: usize = 500;
/// What every client of HTTP/2 begins with; many do not get further.
const SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn durably(key: &str) -> proto::PutRequest {
    proto::PutRequest {
        ack: proto::Ack::Durable.into(),
        w: Some(3),
        ..putting("notes", key, "value")
    }
}

fn alone() -> proto::Properties {
    proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    }
}

/// Connections that ask nothing: half of them speak HTTP/2, the others not a word.
async fn idle(address: SocketAddr) -> Vec<TcpStream> {
    let mut idle = Vec::new();
    for number in 0..IDLE {
        let connecting = tokio::time::timeout(WAIT_MAX, TcpStream::connect(address));
        let mut stream = connecting.await.expect("in time").expect("it listens");
        if number % 2 == 0 {
            // Whoever made room for others already hears nothing.
            let _ = stream.write_all(SETTINGS).await;
        }
        idle.push(stream);
    }
    idle
}

fn open_files(process: u32) -> usize {
    let files = std::fs::read_dir(format!("/proc/{process}/fd"));
    files.expect("it runs").count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn idle_connections_to_both_ports_keep_neither_the_disk_nor_clients_nor_a_node_that_restarts()
{
    raise_limit(8 * IDLE);
    let mut harness = Harness::with_files(3, FILES).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    nodes[0].try_put(durably("before")).await.expect("the put");
    let members = nodes[0].members().await.nodes;
    let peer = members.iter().find(|node| node.node == "n1");
    let peer = peer.expect("itself").peer_address.parse();
    let held = [
        idle(client_address(&harness, 0)).await,
        idle(peer.expect("an address")).await,
    ];
    let process = harness.process(0);
    println!("{} files are open at the node", open_files(process));
    assert!(
        open_files(process) < FILES - 50,
        "some are left for the disk"
    );
    nodes[0].try_put(durably("beside")).await.expect("the put");
    let newcomer = Connection::to(&harness.cluster.url(0), WAIT_MAX).await;
    let newcomer = Node {
        connection: newcomer.expect("it is let in"),
    };
    let found = newcomer.try_get(getting("notes", "beside")).await;
    assert_eq!(texts(&found.expect("the get")), ["value"]);
    harness.kill(2).await;
    harness.restart(2).await;
    harness.all_connected().await;
    until("all three have a put on their disks", async || {
        nodes[0].try_put(durably("after")).await.is_ok()
    })
    .await;
    assert_eq!(harness.process(0), process);
    drop(held);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn idle_connections_to_the_page_of_metrics_give_way_to_a_scraper() {
    let harness = Harness::stored_in(StorageEngine::Memory, 1).await;
    let address = harness.cluster.metrics(0).expect("it shows its metrics");
    let mut idle = Vec::new();
    for _ in 0..METRIC_CONNECTIONS_MAX {
        idle.push(TcpStream::connect(address).await.expect("it listens"));
    }
    let page = crate::node::metrics::ask(address, "GET", "/metrics").await;
    assert!(page.body.contains("rejoin_"), "{}", page.body);
    let is_open = |stream: &&TcpStream| {
        let read = stream.try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    };
    until("one of them, and only one, was closed", async || {
        idle.iter().filter(is_open).count() == METRIC_CONNECTIONS_MAX - 1
    })
    .await;
    harness.end().await;
}

#[tokio::test]
async fn a_node_raises_its_soft_limit_of_open_files_to_the_hard_one() {
    let harness = Harness::with_files(1, FILES).await;
    let limits = std::fs::read_to_string(format!("/proc/{}/limits", harness.process(0)));
    let limits = limits.expect("it runs");
    let files = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let soft = files.and_then(|files| files.split_whitespace().next());
    assert_eq!(soft, Some(FILES.to_string().as_str()));
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_whose_disk_finds_no_file_descriptor_waits_for_one() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    node.create("notes", alone()).await;
    let put = || proto::PutRequest {
        w: Some(1),
        ..durably("key")
    };
    node.try_put(put()).await.expect("the put");
    let process = Pid::from_raw(harness.process(0) as i32).expect("it runs");
    let few = Rlimit {
        current: Some(3), // It keeps those that it has.
        ..getrlimit(Resource::Nofile)
    };
    let before = prlimit(Some(process), Resource::Nofile, few).expect("it is ours");
    let waiting = tokio::spawn({
        let node = node.clone();
        async move { node.try_put(put()).await }
    });
    harness.logs(0, "waiting for free file descriptors").await;
    prlimit(Some(process), Resource::Nofile, before).expect("it runs on");
    drop(waiting.await.expect("no panic")); // Its deadline may have passed meanwhile.
    node.try_put(put()).await.expect("the next one");
    harness.end().await;
}

/// The process stands still for longer than a sync may take, most probably in the middle of one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_pause_that_hits_a_sync_ends_no_node() {
    const SYNC_TIMEOUT_MS: u64 = 5_000;
    let timeout = format!("{SYNC_TIMEOUT_MS}ms");
    let settings = [("REJOIN_SYNC_TIMEOUT", timeout.as_str())];
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await;
    let node = harness.node(0).await;
    node.create("notes", alone()).await;
    let (is_over, stored) = (
        Arc::new(AtomicBool::new(false)),
        Arc::new(AtomicU64::new(0)),
    );
    let mut writers = Vec::new();
    for writer in 0..16 {
        let (node, is_over, stored) = (node.clone(), Arc::clone(&is_over), Arc::clone(&stored));
        writers.push(tokio::spawn(async move {
            while !is_over.load(Relaxed) {
                let put = proto::PutRequest {
                    w: Some(1),
                    ..durably(&format!("key {writer}"))
                };
                if node.try_put(put).await.is_ok() {
                    stored.fetch_add(1, Relaxed);
                }
            }
        }));
    }
    let goes_on = async || {
        let before = stored.load(Relaxed);
        until("puts are acknowledged", async || {
            stored.load(Relaxed) > before + 100
        })
        .await;
    };
    for _ in 0..3 {
        goes_on().await;
        harness.pause(0).await;
        let paused = Instant::now();
        until("a sync would have taken too long", async || {
            paused.elapsed() > Duration::from_millis(SYNC_TIMEOUT_MS + 1_000)
        })
        .await;
        harness.cluster.resume(0);
    }
    goes_on().await;
    is_over.store(true, Relaxed);
    for writer in writers {
        writer.await.expect("no panic");
    }
    harness.end().await;
}
