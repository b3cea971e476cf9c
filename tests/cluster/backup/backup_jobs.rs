//! Backups as a scheduled job makes them: through pipes, under dated names, incremental, with retention.
//!
//! Object stores are left to `backup_stores` and `tests/object_store/run`.

use crate::harness::{Harness, Node, WAIT_MAX, bound, getting, texts};
use rejoin_core::limits::TOMBSTONE_HORIZON_MS_MIN;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;

/// A cluster with the bucket `notes`, and a folder for its backups.
struct Job {
    harness: Harness,
    node: Node,
    folder: TempDir,
}

impl Job {
    async fn new() -> Self {
        let harness = Harness::of(3).await;
        let node = harness.node(0).await;
        node.create("notes", proto::Properties::default()).await;
        harness.all_agree().await;
        let folder = tempfile::tempdir().expect("a temporary folder");
        Self {
            harness,
            node,
            folder,
        }
    }

    /// `rejoin backup COMMAND FOLDER`.
    async fn run(&self, command: &str) -> Result<Vec<Value>, String> {
        let line = format!("backup {command} {}", self.folder.path().display());
        self.harness.run(0, &line).await
    }

    async fn create(&self, options: &str) -> Value {
        let made = self.run(&format!("create {options} --out")).await;
        made.expect("a backup").remove(0)
    }

    async fn listed(&self, field: &str) -> Vec<Value> {
        let entries = self.run("list").await.expect("a list");
        entries.iter().map(|entry| entry[field].clone()).collect()
    }
}

fn file(made: &Value) -> &str {
    made["file"].as_str().expect("a path")
}

/// An empty cluster of one node into which a backup was restored.
async fn restored(location: &str) -> (Harness, Node) {
    let harness = Harness::of(1).await;
    let line = format!("backup restore {location} --n 1");
    harness.run(0, &line).await.expect("it is restored");
    let node = harness.node(0).await;
    (harness, node)
}

async fn values(node: &Node, bucket: &str, key: &str) -> Vec<String> {
    let asked = proto::GetRequest {
        r: None,
        ..getting(bucket, key)
    };
    texts(&node.try_get(asked).await.expect("the get"))
}

async fn with_input(harness: &Harness, line: &str, input: &[u8]) -> Output {
    let mut command = harness.command(0, line);
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let mut pipe = child.stdin.take().expect("a pipe");
    // A command that refuses its input need not read all of it.
    let _ = pipe.write_all(input).await;
    drop(pipe);
    child.wait_with_output().await.expect("it ends")
}

/// Reaps until no node has a record of the key.
async fn reap(harness: &Harness, key: &str) {
    let reaped = async {
        for (place, node) in harness.nodes().await.iter().enumerate() {
            while node.record("notes", key).await.actors > 0 {
                for place in (place..place + 3).map(|place| place % 3) {
                    let walked = harness.run(place, "cluster reap --now").await;
                    walked.expect("a walk");
                }
                tokio::time::sleep(Duration::from_secs(1)).await; // The horizon has to pass.
            }
        }
    };
    let deadline = 3 * WAIT_MAX + Duration::from_millis(TOMBSTONE_HORIZON_MS_MIN);
    let reaped = tokio::time::timeout(deadline, reaped).await;
    reaped.expect("the tombstone is reaped");
}

#[tokio::test]
#[ignore = "long"]
async fn a_chain_brings_back_neither_reaped_deletes_nor_removed_buckets() {
    let job = Job::new().await;
    let node = &job.node;
    let mut contexts = Vec::new();
    for key in ["changed", "deleted", "reborn", "kept"] {
        contexts.push(node.put("notes", key, "old").await.context);
    }
    for bucket in ["removed", "reused"] {
        node.create(bucket, proto::Properties::default()).await;
        job.harness.all_agree().await;
        node.put(bucket, "key", "old").await;
    }
    let full = job.create("--incremental").await;
    assert_eq!(full["incremental"], Value::Null);

    node.put_after("notes", "changed", "new", &contexts[0])
        .await;
    node.delete("notes", "deleted", &contexts[1]).await;
    node.delete("notes", "reborn", &contexts[2]).await;
    node.remove("removed").await;
    node.remove("reused").await;
    node.create_again("reused", proto::Properties::default())
        .await;
    reap(&job.harness, "deleted").await;
    reap(&job.harness, "reborn").await;
    node.put("notes", "reborn", "new").await;
    let second = job.create("--incremental").await;
    assert_eq!(second["tombstones"], 0, "no backup has seen the deletes");
    assert_eq!(second["records"], 2);
    assert_eq!(second["incremental"], json!({"unchanged": 1, "removed": 3}));
    node.put("notes", "late", "new").await;
    let third = job.create("--incremental").await;
    assert_eq!(third["records"], 1);
    assert_eq!(third["incremental"], json!({"unchanged": 3, "removed": 0}));
    job.harness.end().await;

    let (harness, node) = restored(&format!("file://{}", job.folder.path().display())).await;
    for key in ["changed", "reborn", "late"] {
        assert_eq!(values(&node, "notes", key).await, ["new"], "{key}");
    }
    assert_eq!(values(&node, "notes", "kept").await, ["old"]);
    assert!(values(&node, "notes", "deleted").await.is_empty());
    assert!(values(&node, "reused", "key").await.is_empty());
    assert!(node.properties("removed").await.is_none());
    harness.end().await;

    let (harness, node) = restored(file(&full)).await;
    assert_eq!(values(&node, "notes", "deleted").await, ["old"]);
    assert!(values(&node, "notes", "late").await.is_empty());
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn verify_repeats_the_merges_of_an_increment_with_the_plugin_of_its_base() {
    let job = Job::new().await;
    let plugin = job.node.push_file("shopping-cart.wasm").await;
    let merged = proto::Properties {
        resolver: Some(bound(&plugin)),
        merge_on_put: Some(true),
        ..proto::Properties::default()
    };
    job.node.create("carts", merged).await;
    job.harness.all_agree().await;
    let mut plugins = Vec::new();
    for key in ["anna", "ben"] {
        for cart in [r#"{"items":{"bread":1}}"#, r#"{"items":{"eggs":2}}"#] {
            job.node.put("carts", key, cart).await;
        }
        plugins.push(job.create("--incremental").await["plugins"].clone());
    }
    assert_eq!(plugins, [1, 0]);
    let verified = job.run("verify").await.expect("it is whole").remove(0);
    let counts = json!({"equal": 2, "different": 0, "skipped": 0});
    assert_eq!(verified["merges_repeated"], counts);
    assert_eq!(verified["files"], json!(job.listed("file").await));
    job.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_missing_exchanged_or_damaged_base_is_detected_and_the_next_backup_is_a_full_one() {
    let job = Job::new().await;
    let mut made = Vec::new();
    for key in ["apple", "pear", "plum"] {
        job.node.put("notes", key, "fruit").await;
        made.push(job.create("--incremental").await);
    }
    let refused = async |why: &str| {
        for command in ["verify", "restore"] {
            let error = job.run(command).await.expect_err(why);
            assert!(error.contains(why), "{error}");
        }
    };
    let middle = file(&made[1]);
    let mut bytes = std::fs::read(middle).expect("the backup");
    let alone = with_input(&job.harness, "backup restore -", &bytes).await;
    assert!(String::from_utf8_lossy(&alone.stderr).contains("is an incremental backup"));

    *bytes.last_mut().expect("a checksum") ^= 1;
    std::fs::write(middle, bytes).expect("written");
    refused("checksum").await;
    let error = job.run("create --incremental --keep 1 --out").await;
    assert!(error.expect_err("a damaged base").contains("checksum"));
    assert_eq!(job.listed("file").await.len(), 3, "none came, none went");

    std::fs::copy(file(&made[0]), middle).expect("copied");
    refused("is not the backup that").await;

    std::fs::remove_file(middle).expect("removed");
    refused("is missing").await;
    assert_eq!(job.listed("base_missing").await, [false, true]);
    let next = job.create("--incremental").await;
    assert_eq!(
        (&next["incremental"], &next["records"]),
        (&Value::Null, &json!(3))
    );
    job.harness.end().await;
}

#[tokio::test]
async fn retention_removes_old_backups_but_no_base_of_a_kept_one_and_no_other_file() {
    let job = Job::new().await;
    let others = ["dev.backup", "other-20200101T000000.000Z.backup"];
    let others = others.map(|name| job.folder.path().join(name));
    for other in &others {
        std::fs::write(other, "").expect("written");
    }
    let mut made = Vec::new();
    for count in 0..5 {
        job.node.put("notes", &count.to_string(), "value").await;
        made.push(job.create("--incremental --full-every 3 --keep 2").await);
    }
    let records: Vec<_> = made.iter().map(|made| &made["records"]).collect();
    assert_eq!(records, [1, 1, 1, 4, 1]);
    assert!(made[..4].iter().all(|made| made["expired"] == json!([])));
    let first_chain = [2, 1, 0].map(|at| file(&made[at]));
    assert_eq!(made[4]["expired"], json!(first_chain));
    assert!(!first_chain.iter().any(|file| Path::new(file).exists()));
    assert!(others.iter().all(|other| other.exists()));
    let line = format!("backup verify {}", file(&made[4]));
    let verified = job.harness.run(0, &line).await.expect("it is whole");
    assert_eq!(verified[0]["records"], 5);
    let error = job.run("verify").await.expect_err("which cluster?");
    assert!(error.contains("several clusters"), "{error}");
    job.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_backup_goes_through_pipes_and_a_cut_one_restores_nothing() {
    let job = Job::new().await;
    job.node.put("notes", "key", "value").await;
    let create = || job.harness.command(0, "backup create --out -");
    let made = create().output().await.expect("it runs");
    let summary: Value = serde_json::from_slice(&made.stderr).expect("JSON on standard error");
    assert_eq!(summary["bytes"], made.stdout.len());
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let unread = create().stdout(writer).stderr(Stdio::null()).status().await;
    assert!(
        !unread.expect("it runs").success(),
        "nobody has that backup"
    );
    job.harness.end().await;

    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let (whole, cut) = (&made.stdout[..], &made.stdout[..made.stdout.len() - 1]);
    for line in ["backup verify -", "backup restore - --n 1"] {
        let refused = with_input(&harness, line, cut).await;
        assert!(!refused.status.success());
        assert!(String::from_utf8_lossy(&refused.stderr).contains("is not whole"));
        assert!(node.properties("notes").await.is_none());
        let taken = with_input(&harness, line, whole).await;
        assert!(taken.status.success(), "{taken:?}");
    }
    assert_eq!(values(&node, "notes", "key").await, ["value"]);
    let bucket = node.properties("notes").await.expect("it was created");
    assert_eq!([bucket.n, bucket.r, bucket.w], [Some(1); 3]);
    harness.end().await;
}
