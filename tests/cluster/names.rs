//! Two processes with one name: the one that is there keeps it, the other one is told, and an operator decides otherwise.

use super::stage::{PATIENCE, Stage, putting, rejoin_binary, until};
use rejoin_wire::proto::v1 as proto;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// A second process with the configuration of the node at `place`, on its own ports and data folder.
fn second(stage: &Stage, place: usize, folder: &TempDir, more: &[&str]) -> (Child, PathBuf) {
    let log = folder.path().join("log");
    let file = File::create(&log).expect("a log file");
    let child = Command::new(rejoin_binary())
        .args(["serve", "--client", "127.0.0.1:0", "--peer", "127.0.0.1:0"])
        .arg("--config")
        .arg(stage.cluster.config_file(place))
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

async fn is_connected(stage: &Stage, place: usize, name: &str) -> bool {
    let status = stage.node(place).await.status().await;
    let mut peers = status.peers.iter();
    peers.any(|peer| peer.node == name && peer.is_connected)
}

/// The node at `place` is asked as a replica, and takes part in every put.
async fn all_three_store(stage: &Stage, key: &str) {
    let node = stage.node(0).await;
    node.put("notes", key, "value").await;
    let holder = stage.node(1).await;
    let record = holder.record("notes", key).await;
    assert_eq!(record.siblings.len(), 1, "{key}: {record:?}");
}

#[tokio::test]
async fn a_second_process_of_a_name_is_refused_and_the_first_stays() {
    let mut stage = Stage::of(3).await;
    let node = stage.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    stage.all_agree().await;
    let folder = TempDir::new().expect("a folder");
    let (mut child, log) = second(&stage, 1, &folder, &[]);
    let told = "a second process was not let in";
    until("both sides say so", async || {
        let is_told = says(&stage.cluster.log_file(0), told);
        is_told && says(&log, "node n2 runs already")
    })
    .await;
    for number in 0..10 {
        assert!(is_connected(&stage, 0, "n2").await && is_connected(&stage, 2, "n2").await);
        all_three_store(&stage, &format!("beside-{number}")).await;
    }
    child.kill().await.expect("it ends");
    timeout(PATIENCE, child.wait())
        .await
        .expect("it ends")
        .expect("it ended");
    for number in 0..10 {
        assert!(is_connected(&stage, 0, "n2").await && is_connected(&stage, 2, "n2").await);
        all_three_store(&stage, &format!("after-{number}")).await;
    }
    // A restart of the node itself is another process, and the name is free.
    stage.kill(1).await;
    stage.restart(1).await;
    stage.all_connected().await;
    all_three_store(&stage, "restarted").await;
    stage.end().await;
}

#[tokio::test]
async fn an_operator_gives_the_name_to_another_process() {
    let stage = Stage::of(3).await;
    let folder = TempDir::new().expect("a folder");
    let (mut child, _) = second(&stage, 1, &folder, &["--take-over"]);
    let taken = "a process takes the place of another";
    until("the others have let it in", async || {
        says(&stage.cluster.log_file(0), taken) && says(&stage.cluster.log_file(2), taken)
    })
    .await;
    until("the first is refused now", async || {
        says(&stage.cluster.log_file(1), "node n2 runs already")
    })
    .await;
    child.kill().await.expect("it ends");
    stage.all_connected().await;
    let node = stage.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    until("the first is back", async || {
        let put = proto::PutRequest {
            w: Some(3),
            ..putting("notes", "key", "value")
        };
        node.try_put(put).await.is_ok()
    })
    .await;
    stage.end().await;
}
