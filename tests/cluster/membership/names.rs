//! Two processes with one name: the one that is there keeps it, the other one is told, and an operator decides otherwise.

use crate::harness::{Harness, WAIT_MAX, putting, rejoin_binary, until};
use rejoin_wire::proto::v1 as proto;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// A second process with the configuration of the node at `place`, on its own ports and data folder.
pub fn second(
    harness: &Harness,
    place: usize,
    folder: &TempDir,
    more: &[&str],
) -> (Child, PathBuf) {
    let log = folder.path().join("log");
    let file = File::create(&log).expect("a log file");
    let child = Command::new(rejoin_binary())
        .args(["serve", "--client", "127.0.0.1:0", "--peer", "127.0.0.1:0"])
        .arg("--config")
        .arg(harness.cluster.config_file(place))
        .arg("--data")
        .arg(folder.path().join("data"))
        .args(more)
        .env("RUST_LOG", "info")
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(file)
        .kill_on_drop(true)
        .spawn();
    (child.expect("it starts"), log)
}

fn says(log: &Path, words: &str) -> bool {
    std::fs::read_to_string(log).is_ok_and(|log| log.contains(words))
}

async fn is_connected(harness: &Harness, place: usize, name: &str) -> bool {
    let status = harness.node(place).await.status().await;
    let mut peers = status.peers.iter();
    peers.any(|peer| peer.node == name && peer.is_connected)
}

/// The node at `place` is asked as a replica, and takes part in every put.
async fn all_three_store(harness: &Harness, key: &str) {
    let node = harness.node(0).await;
    node.put("notes", key, "value").await;
    let holder = harness.node(1).await;
    let record = holder.record("notes", key).await;
    assert_eq!(record.siblings.len(), 1, "{key}: {record:?}");
}

#[tokio::test]
async fn a_second_process_of_a_name_is_refused_and_the_first_stays() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let folder = TempDir::new().expect("a folder");
    let (mut child, log) = second(&harness, 1, &folder, &[]);
    harness
        .logs(0, "refused a second process with the same node name")
        .await;
    until("the second says so too", async || {
        says(&log, "node n2 runs already")
    })
    .await;
    for number in 0..10 {
        assert!(is_connected(&harness, 0, "n2").await && is_connected(&harness, 2, "n2").await);
        all_three_store(&harness, &format!("beside-{number}")).await;
    }
    child.kill().await.expect("it ends");
    timeout(WAIT_MAX, child.wait())
        .await
        .expect("it ends")
        .expect("it ended");
    for number in 0..10 {
        assert!(is_connected(&harness, 0, "n2").await && is_connected(&harness, 2, "n2").await);
        all_three_store(&harness, &format!("after-{number}")).await;
    }
    // A restart of the node itself is another process, and the name is free.
    harness.kill(1).await;
    harness.restart(1).await;
    harness.all_connected().await;
    all_three_store(&harness, "restarted").await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_operator_gives_the_name_to_another_process() {
    let harness = Harness::of(3).await;
    let folder = TempDir::new().expect("a folder");
    let (mut child, _) = second(&harness, 1, &folder, &["--take-over"]);
    let taken = "a new process is taking over from another";
    harness.logs(0, taken).await;
    harness.logs(2, taken).await;
    harness.logs(1, "node n2 runs already").await;
    child.kill().await.expect("it ends");
    harness.all_connected().await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    until("the first is back", async || {
        let put = proto::PutRequest {
            w: Some(3),
            ..putting("notes", "key", "value")
        };
        node.try_put(put).await.is_ok()
    })
    .await;
    harness.end().await;
}
