//! A package upgrade replaces the binary under a node that keeps running.
#![cfg(target_os = "linux")]

use crate::harness::{Harness, rejoin_binary};
use crate::support::written_plugins::chooser;
use rejoin_server::config::StorageEngine;
use tokio::process::Command;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_compiles_plugins_with_its_own_release_after_its_file_was_replaced() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let installed = folder.path().join("rejoin");
    // Another process copies it: a child that another test forks meanwhile would keep the file open for writing.
    let copied = Command::new("cp")
        .arg(rejoin_binary())
        .arg(&installed)
        .status()
        .await;
    assert!(copied.expect("cp runs").success());
    let harness = Harness::run_by(installed.clone(), StorageEngine::Sled, 1, 0, &[]).await;

    let next = folder.path().join("rejoin.new");
    std::fs::write(&next, "another release").expect("written");
    std::fs::rename(&next, &installed).expect("replaced");

    let pushed = harness
        .node(0)
        .await
        .push(chooser("greatest", "1.0.0", false))
        .await;
    assert!(pushed.plugin.is_some());
    harness.end().await;
}
