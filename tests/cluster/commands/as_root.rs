//! Commands that root runs in the folders of a service user leave files that this user can open.
#![cfg(target_os = "linux")]

use crate::harness::Harness;
use crate::membership::cluster_init::{rejoin, succeeds, tree};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

const NOBODY: u32 = 65534;

fn give_away(folder: &Path) {
    for path in tree(folder) {
        std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)).expect("this test needs root");
    }
}

async fn keeps_the_owner(folder: &Path, line: &str) {
    succeeds(&mut rejoin(folder, line)).await;
    for path in tree(folder) {
        let facts = path.metadata().expect("it exists");
        assert_eq!(
            (facts.uid(), facts.gid()),
            (NOBODY, NOBODY),
            "{line}: {}",
            path.display()
        );
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn data_and_backup_folders_keep_their_owner() {
    let mut harness = Harness::of(1).await;
    let backups = tempfile::tempdir().expect("a temporary folder");
    give_away(backups.path());
    let backup = format!("backup create --out ./ --server {}", harness.cluster.url(0));
    keeps_the_owner(backups.path(), &backup).await;

    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    let data = harness.cluster.folder(0);
    give_away(&data);
    // The folder above it is closed to its owner, which must not matter to root.
    for command in [
        "convert --to redb",
        "accept-rollback --whole-cluster",
        "convert --to sled",
    ] {
        keeps_the_owner(
            &data,
            &format!("storage {command} --data {}", data.display()),
        )
        .await;
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn certificate_folders_keep_their_owner() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    give_away(folder.path());
    for line in [
        "cluster init n1=db1.example --out .",
        "cert node n2 --host db2.example --authority authority --out .",
        "cert revoke --node n2 --authority authority",
    ] {
        keeps_the_owner(folder.path(), line).await;
    }
}
