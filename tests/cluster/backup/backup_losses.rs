//! Backups of clusters in which a node is behind, or has lost its data.

use crate::harness::{Harness, Node, getting, putting, texts, until};
use crate::support::written_plugins::faulty_under;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::path::Path;

async fn values(node: &Node, bucket: &str, key: &str) -> Vec<String> {
    texts(&node.try_get(getting(bucket, key)).await.expect("the get"))
}

async fn put(node: &Node, bucket: &str, key: &str) {
    until("the put is acknowledged", async || {
        node.try_put(putting(bucket, key, "value")).await.is_ok()
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_is_cut_off_brings_no_removed_bucket_into_a_backup() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    for bucket in ["reused", "removed"] {
        node.create(bucket, proto::Properties::default()).await;
        harness.all_agree().await;
        node.put(bucket, "old", "value").await;
    }
    harness.cluster.isolate(2);
    node.remove("removed").await;
    node.remove("reused").await;
    for bucket in ["reused", "added"] {
        node.create(bucket, proto::Properties::default()).await;
        put(&node, bucket, "new").await;
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    // Through a node that is up to date, and through the one that is behind.
    let files = [0, 2].map(|entry| (entry, folder.path().join(format!("{entry}.backup"))));
    for (entry, file) in &files {
        let create = format!("backup create --out {}", file.display());
        harness.run(*entry, &create).await.expect("a backup");
    }
    harness.cluster.rejoin(2);
    harness.end().await;

    for (entry, file) in files {
        let harness = Harness::of(1).await;
        let restore = format!("backup restore {} --n 1", file.display());
        let restored = harness.run(0, &restore).await.expect("it is restored");
        let node = harness.node(0).await;
        assert!(values(&node, "reused", "old").await.is_empty(), "{entry}");
        assert!(node.properties("removed").await.is_none(), "{entry}");
        for bucket in ["reused", "added"] {
            assert!(!values(&node, bucket, "new").await.is_empty(), "{entry}");
        }
        assert_eq!(restored[0]["records_left_out"], 0, "none is in the file");
        harness.end().await;
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_backup_through_a_node_that_has_missed_a_join_fails() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    harness.all_agree().await;
    harness.cluster.isolate(2);
    harness.restart(3).await;
    until("n4 joins", async || {
        let Ok(plan) = harness.run(0, "cluster join n4").await else {
            return false;
        };
        let number = plan[0]["plan"].to_string().replace('"', "");
        let commit = format!("cluster join n4 --commit {number}");
        harness.run(0, &commit).await.is_ok()
    })
    .await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let create = format!("backup create --out {}", folder.path().display());
    let error = harness.run(2, &create).await.expect_err("n3 is behind");
    assert!(error.contains("disagrees with n3"), "{error}");
    harness.cluster.rejoin(2);
    harness.end().await;
}

async fn fill(harness: &Harness, prefix: &str, keys: usize) {
    let created = harness.run(0, "bucket create notes --n 1").await;
    created.expect("the bucket");
    let node = harness.node(0).await;
    for key in 0..keys {
        put(&node, "notes", &format!("{prefix}-{key}")).await;
    }
}

async fn lose_the_database(harness: &mut Harness) {
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    std::fs::remove_dir_all(harness.cluster.folder(0)).expect("its folder");
    harness.restart(0).await;
}

async fn nightly(harness: &Harness, folder: &Path, options: &str) -> Result<Value, String> {
    let line = format!("backup create --out {} {options}", folder.display());
    Ok(harness.run(0, &line).await?.remove(0))
}

fn exists(made: &Value) -> bool {
    Path::new(made["file"].as_str().expect("a path")).exists()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_job_removes_no_backup_of_other_buckets() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create orders --n 1").await;
    harness.edit("bucket create users --n 1").await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let job = async |options: &str| nightly(&harness, folder.path(), options).await;
    let orders = job("--bucket orders --keep 1").await.expect("a backup");
    let error = job("--bucket users --keep 1").await.expect_err("refused");
    assert!(
        error.contains("its own folder") && exists(&orders),
        "{error}"
    );
    let both = job("--bucket users --bucket orders --keep 1").await;
    assert!(exists(&both.expect("a backup")) && !exists(&orders));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_restore_refuses_a_bucket_of_another_type() {
    let harness = Harness::of(1).await;
    fill(&harness, "old", 3).await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let made = nightly(&harness, folder.path(), "--keep 1").await;
    made.expect("a backup");
    harness.edit("bucket remove notes --force").await;
    harness
        .edit("bucket create notes --n 1 --type counter")
        .await;
    let restore = format!("backup restore {}", folder.path().display());
    let error = harness.run(0, &restore).await.expect_err("refused");
    assert!(error.contains("another `--type`"), "{error}");
    assert!(harness.run(0, "export notes").await.expect("ok").is_empty());
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn backups_of_a_node_that_lost_its_database_do_not_displace_the_good_ones() {
    let mut harness = Harness::of(1).await;
    fill(&harness, "old", 10).await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut good = Vec::new();
    for _ in 0..2 {
        let made = nightly(&harness, folder.path(), "--keep 2").await;
        good.push(made.expect("a backup"));
    }
    lose_the_database(&mut harness).await;
    for _ in 0..3 {
        let error = nightly(&harness, folder.path(), "--keep 2").await;
        let error = error.expect_err("the job needs attention");
        assert!(error.contains("dropped from 10 to 0"), "{error}");
    }
    // As many values as before, but other ones.
    fill(&harness, "new", 10).await;
    let error = nightly(&harness, folder.path(), "--keep 2").await;
    let error = error.expect_err("the job needs attention");
    assert!(error.contains("empty data folder"), "{error}");
    assert!(good.iter().all(exists));

    let accepted = nightly(&harness, folder.path(), "--keep 2 --accept-loss").await;
    accepted.expect("the operator has decided");
    assert!(!good.iter().any(exists));
    let next = nightly(&harness, folder.path(), "--keep 2").await;
    assert_ne!(next.expect("all is well again")["expired"], json!([]));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn retention_judges_an_increment_by_all_that_its_chain_holds() {
    let harness = Harness::of(1).await;
    fill(&harness, "key", 10).await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let full = nightly(&harness, folder.path(), "--keep 1").await;
    let full = full.expect("a backup");
    let second = nightly(&harness, folder.path(), "--keep 2").await;
    second.expect("a backup");
    let unchanged = nightly(&harness, folder.path(), "--keep 1 --incremental").await;
    assert_eq!(unchanged.expect("nothing is lost")["records"], 0);
    assert!(!exists(&full));
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_resolver_with_an_incident_does_not_merge_on_put_after_a_restore() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.push(faulty_under(b"customer")).await;
    harness
        .edit("bucket create b --resolver faulty --merge-on-put true --resolver-limit wall=2s")
        .await;
    node.put("b", "customer", "pear").await;
    node.put("b", "customer", "apple").await;
    until("the node knows the incident", async || {
        node.counter("resolver_incidents").await == 1
    })
    .await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let made = nightly(&harness, folder.path(), "--keep 1").await;
    made.expect("a backup");
    harness.end().await;

    let harness = Harness::of(1).await;
    let restore = format!("backup restore {} --n 1", folder.path().display());
    let restored = harness.run(0, &restore).await.expect("it is restored");
    let bucket = harness.node(0).await.properties("b").await;
    assert_eq!(bucket.expect("it was created").merge_on_put, Some(false));
    assert_eq!(restored[0]["merge_on_put_off"][0]["bucket"], "b");
    harness.end().await;
}
