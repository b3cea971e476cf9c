//! Incremental backups of buckets with a change feed: what they read, and that their chain holds what a full backup does.

use crate::harness::{Harness, Node, getting, putting, until};
use bytes::Bytes;
use rejoin_cli::backup::block::Block;
use rejoin_cli::backup::file::FileReader;
use rejoin_core::limits::CLOCK_SKEW_MS_MAX;
use rejoin_core::limits::writes::RECEIPTS_MAX;
use rejoin_core::names::Key;
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PARTITIONS: u64 = 4;

/// A cluster whose bucket `notes` has a feed, and the chain of its backups.
struct Series {
    harness: Harness,
    files: Vec<PathBuf>,
}

impl Series {
    async fn new(nodes: usize, spares: usize, options: &str) -> Self {
        let partitions = PARTITIONS.to_string();
        let settings = [("REJOIN_PARTITIONS", partitions.as_str())];
        let harness = Harness::with_settings(StorageEngine::Sled, nodes, spares, &settings).await;
        harness
            .edit(&format!("bucket create notes --changes 1h {options}"))
            .await;
        Self {
            harness,
            files: Vec::new(),
        }
    }

    /// A node comes back on another port, which a backup learns from the first node.
    async fn restart(&mut self, place: usize) {
        self.harness.restart(place).await;
        self.harness.all_connected().await;
        self.harness.all_agree().await;
        let url = self.harness.cluster.url(place);
        let mut first = self.harness.node(0).await.connection.cluster();
        until("the new address is known", async || {
            let ring = first.ring(proto::RingRequest {}).await.expect("the ring");
            let mut members = ring.get_ref().members.iter();
            members.any(|member| !member.address.is_empty() && url.ends_with(&member.address))
        })
        .await;
    }

    async fn create(&self, folder: &str, options: &[&str]) -> Result<Value, String> {
        let command = format!(
            "backup create --out {}/",
            self.harness.folder().join(folder).display()
        );
        let line = [&[command.as_str()][..], options].concat().join(" ");
        Ok(self.harness.run(0, &line).await?.remove(0))
    }

    async fn extend(&mut self, options: &[&str]) -> Value {
        let options = [&["--incremental --full-every 100"][..], options].concat();
        let made = self.create("chain", &options).await.expect("a backup");
        self.files.push(file(&made));
        made
    }

    /// Extends the chain, and compares it with a full backup.
    async fn check(&mut self, options: &[&str]) -> Value {
        let made = self.extend(options).await;
        let full = self.create("full", options).await.expect("a full backup");
        assert_eq!(contents(&self.files), contents(&[file(&full)]));
        made
    }

    async fn put(&self, bucket: &str, prefix: &str, count: usize) {
        let node = self.harness.node(0).await;
        for number in 0..count {
            put(&node, bucket, &format!("{prefix}{number}")).await;
        }
    }
}

async fn put(node: &Node, bucket: &str, key: &str) {
    until("the put is acknowledged", async || {
        node.try_put(putting(bucket, key, "value")).await.is_ok()
    })
    .await;
}

fn file(made: &Value) -> PathBuf {
    made["file"].as_str().expect("a path").into()
}

fn scanned(made: &Value) -> u64 {
    made["feed_partitions_scanned"].as_u64().expect("a count")
}

/// Each block with the offset of its last byte.
fn blocks(file: &Path) -> Vec<(Block, usize)> {
    let bytes = std::fs::read(file).expect("a backup");
    let (mut reader, _) = FileReader::open(&bytes[..]).expect("a backup");
    let mut blocks = Vec::new();
    while let Some(block) = reader.block().expect("it is whole") {
        blocks.push((block, reader.place().bytes as usize - 1));
    }
    blocks
}

/// The records that a restore of these files gives.
fn contents(files: &[PathBuf]) -> BTreeMap<Key, BackupRecord> {
    let mut records: BTreeMap<Key, BackupRecord> = BTreeMap::new();
    let mut hints: Vec<BackupRecord> = Vec::new();
    for file in files {
        hints.clear();
        for (block, _) in blocks(file) {
            match block {
                Block::Hints(found) => hints.extend(found),
                Block::Records(found) => {
                    records.extend(found.into_iter().map(|it| (it.key.clone(), it)))
                }
                Block::Removed(keys) => records.retain(|key, _| !keys.contains(key)),
                _ => {}
            }
        }
    }
    for hint in hints {
        records
            .entry(hint.key.clone())
            .or_insert_with(|| hint.clone())
            .unite(hint);
    }
    records
}

/// Breaks the checksums of some blocks. Returns the file as it was.
fn damage(file: &Path, is_chosen: fn(&Block) -> bool) -> Vec<u8> {
    let whole = std::fs::read(file).expect("a backup");
    let mut bytes = whole.clone();
    for (block, last) in blocks(file) {
        bytes[last] ^= u8::from(is_chosen(&block));
    }
    assert_ne!(bytes, whole);
    std::fs::write(file, bytes).expect("written");
    whole
}

#[tokio::test]
async fn an_increment_has_the_new_request_ids_of_a_bucket_with_a_feed() {
    let mut series = Series::new(1, 0, "--n 1").await;
    let node = series.harness.node(0).await;
    for round in 1..=3 {
        // The last key is stored behind the records of request ids.
        for key in [&b"a"[..], b"b", b"c", b"\xff\xff"] {
            let request = proto::PutRequest {
                key: key.into(),
                request_id: format!("round-{round}").into(),
                ..putting("notes", "", "value")
            };
            node.try_put(request).await.expect("the put");
        }
        let made = series.check(&[]).await;
        assert!(round == 1 || scanned(&made) == 0, "{made}");
        let keys = contents(&series.files).into_keys();
        assert_eq!(keys.filter(Key::is_receipt).count(), 4 * round);
    }
    let restored = Harness::of(1).await;
    let restore = format!("backup restore {} --n 1", series.files[2].display());
    restored.run(0, &restore).await.expect("the restore");
    let repeat = proto::PutRequest {
        request_id: "round-3".into(),
        ..putting("notes", "a", "value")
    };
    let node = restored.node(0).await;
    // Its key no longer has the receipt.
    for number in 0..RECEIPTS_MAX {
        let other = proto::PutRequest {
            request_id: format!("auto:{number}").into(),
            context: node
                .try_get(getting("notes", "a"))
                .await
                .expect("the get")
                .context,
            ..repeat.clone()
        };
        node.try_put(other).await.expect("the put");
    }
    assert!(node.try_put(repeat).await.expect("the repeat").replayed);
    restored.end().await;
    series.harness.end().await;
}

#[tokio::test]
async fn request_ids_of_documents_are_restored() {
    let mut series = Series::new(1, 0, "--n 1 --edits").await;
    let save = r#"apply notes ben {"to":{"a":1}} --request-id first"#;
    series.harness.run(0, save).await.expect("the save");
    assert_eq!(series.extend(&[]).await["records"], 2);
    let restored = Harness::of(1).await;
    let restore = format!("backup restore {} --n 1", series.files[0].display());
    restored.run(0, &restore).await.expect("the restore");
    assert_eq!(
        restored.run(0, save).await.expect("the repeat")[0]["replayed"],
        true
    );
    restored.end().await;
    series.harness.end().await;
}

#[tokio::test]
async fn an_increment_scans_neither_a_bucket_with_a_feed_nor_the_records_of_its_base() {
    let mut series = Series::new(1, 0, "--n 1").await;
    // They are stored before and after `notes`.
    for bucket in ["z", "archive", "removed"] {
        series
            .harness
            .edit(&format!("bucket create {bucket} --n 1"))
            .await;
        series.put(bucket, "old", 4).await;
    }
    series.put("notes", "old", 20).await;
    series.extend(&[]).await;
    for bucket in ["z", "notes", "archive"] {
        series.put(bucket, "old", 2).await;
        series.put(bucket, "new", 2).await;
    }
    series.harness.node(0).await.remove("removed").await;
    series
        .harness
        .run(0, "delete notes old7")
        .await
        .expect("the delete");

    let base = series.files[0].clone();
    let whole = damage(&base, |block| matches!(block, Block::Records(_)));
    let checked = series.create("chain", &["--incremental"]).await;
    assert!(checked.expect_err("a damaged base").contains("checksum"));
    let made = series.extend(&["--skip-base-check"]).await;
    std::fs::write(&base, whole).expect("written");
    assert_eq!(scanned(&made), 0);
    assert_eq!(made["records"], 13);
    assert_eq!(made["incremental"], json!({"unchanged": 21, "removed": 4}));
    let idle = series.check(&[]).await;
    assert_eq!(scanned(&idle), 0);
    assert_eq!(idle["records"], 0);
    let verify = format!("backup verify {}", file(&idle).display());
    let verified = series.harness.run(0, &verify).await.expect("it is whole");
    assert_eq!(verified[0]["records"], 34);

    damage(&base, |block| matches!(block, Block::Index(_)));
    let error = series
        .create("chain", &["--incremental --skip-base-check"])
        .await
        .expect_err("a damaged index");
    assert!(error.contains("checksum"), "{error}");
    series.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn changes_of_one_partition_may_fill_several_requests() {
    let mut series = Series::new(1, 0, "--n 1 --collection-separator / --ack buffered").await;
    series.put("notes", "one/7", 200).await;
    series.extend(&[]).await;
    series.put("notes", "one/", 1_100).await;
    let made = series.check(&[]).await;
    assert_eq!(scanned(&made), 0);
    assert_eq!(made["records"], 1_100);
    series.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_trimmed_journal_a_paused_feed_and_a_base_without_an_index_cause_one_scan() {
    let mut series =
        Series::new(1, 0, "--n 1 --changes-bytes 64KiB --collection-separator /").await;
    series.put("notes", "old", 8).await;
    series.extend(&[]).await;
    series
        .put("notes", &format!("one/{}", "k".repeat(4_000)), 20)
        .await;
    let node = series.harness.node(0).await;
    until("the journal is trimmed", async || {
        node.counter("feed_history_bytes").await <= 64 * 1024
    })
    .await;
    assert_eq!(scanned(&series.check(&[]).await), 1);
    for is_backed_up_meanwhile in [false, true] {
        series.harness.edit("bucket set notes --changes 0").await;
        until("the journals are deleted", async || {
            node.counter("feed_history_bytes").await == 0
        })
        .await;
        if is_backed_up_meanwhile {
            series.check(&[]).await;
        }
        series.put("notes", "old", 4).await;
        series.harness.edit("bucket set notes --changes 1h").await;
        assert_eq!(scanned(&series.check(&[]).await), PARTITIONS);
        series.put("notes", "old", 2).await;
        let made = series.check(&[]).await;
        assert_eq!(scanned(&made), 0);
        assert_eq!(made["incremental"], json!({"unchanged": 26, "removed": 0}));
    }
    series.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_restart_keeps_the_cursors_but_a_disk_that_went_backwards_does_not() {
    let mut series = Series::new(1, 0, "--n 1").await;
    series.extend(&[]).await;
    series.harness.kill(0).await;
    let data = series.harness.cluster.folder(0);
    let copy = series.harness.folder().join("copy");
    let copied = std::process::Command::new("cp")
        .arg("-a")
        .args([&data, &copy])
        .status();
    assert!(copied.expect("cp runs").success());
    series.harness.restart(0).await;
    series.put("notes", "key", 1).await;
    assert_eq!(scanned(&series.check(&[]).await), 0);

    series.harness.wipe(0).await;
    std::fs::rename(&copy, &data).expect("renamed");
    series.harness.restart(0).await;
    // The journal reaches the same length again, with another write.
    series.put("notes", "key", 1).await;
    assert_eq!(scanned(&series.check(&[]).await), 1);
    series.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_chain_follows_hints_a_skipped_node_a_lost_disk_and_moved_partitions() {
    let mut series = Series::new(3, 1, "--n 2").await;
    series.put("notes", "old", 16).await;
    series.check(&[]).await;
    series.harness.kill(2).await;
    series.put("notes", "hinted", 16).await;
    assert!(scanned(&series.check(&["--without n3"]).await) > 0);
    series.put("notes", "later", 16).await;
    assert_eq!(scanned(&series.check(&["--without n3"]).await), 0);
    series.restart(2).await;
    assert!(scanned(&series.check(&[]).await) > 0);

    series.harness.wipe(1).await;
    series.restart(1).await;
    series.put("notes", "refilled", 16).await;
    assert!(scanned(&series.check(&["--wait"]).await) > 0);

    series.harness.restart(3).await;
    until("n4 joins", async || {
        let Ok(plan) = series.harness.run(0, "cluster join n4").await else {
            return false;
        };
        let number = plan[0]["plan"].to_string().replace('"', "");
        let commit = format!("cluster join n4 --commit {number}");
        series.harness.run(0, &commit).await.is_ok()
    })
    .await;
    series.harness.node(0).await.settles_with(4).await;
    series.put("notes", "moved", 16).await;
    assert!(scanned(&series.check(&["--wait"]).await) > 0);
    series.harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn reaped_keys_and_expired_merges_leave_the_chain_without_a_scan() {
    let mut series = Series::new(
        1,
        0,
        "--n 1 --last-write-wins --merge-on-put true --retain 20s --keep-request-ids 4s",
    )
    .await;
    let node = series.harness.node(0).await;
    let with_id = proto::PutRequest {
        request_id: "soon forgotten".into(),
        ..putting("notes", "before", "value")
    };
    node.try_put(with_id).await.expect("the put");
    for key in ["merged", "merged", "after"] {
        put(&node, "notes", key).await;
    }
    for line in ["put notes expired value --ttl 5s", "delete notes before"] {
        series.harness.run(0, line).await.expect(line);
    }
    let full = series.extend(&[]).await;
    assert_eq!(full["records"], 5);
    assert_ne!(full["merges"], 0);
    series
        .harness
        .run(0, "delete notes after")
        .await
        .expect("the delete");
    series
        .harness
        .run(0, "cluster reap --now")
        .await
        .expect("a walk");
    tokio::time::sleep(Duration::from_millis(CLOCK_SKEW_MS_MAX)).await; // An expired key stays this long.
    for key in ["before", "after", "expired"] {
        until("the key is reaped", async || {
            series
                .harness
                .run(0, "cluster reap --now")
                .await
                .expect("a walk");
            node.record("notes", key).await.actors == 0
        })
        .await;
    }
    let made = series.check(&[]).await;
    assert_eq!(scanned(&made), 0);
    assert_eq!(made["incremental"], json!({"unchanged": 0, "removed": 4}));
    series.harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn requests_for_journals_and_keys_are_bounded() {
    let series = Series::new(1, 0, "--n 1").await;
    let mut backups = series.harness.node(0).await.connection.backups();
    let key = proto::BackupKey {
        bucket: "notes".to_owned(),
        key: Bytes::from("k"),
    };
    let request = proto::ReadRequest {
        only: vec![key; 257],
        ..proto::ReadRequest::default()
    };
    let refused = backups.read(request).await.expect_err("too many keys");
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);
    let journal = |partition: u32| proto::ReadJournalRequest {
        stored_bucket: "notes".to_owned(),
        next: u64::MAX - 1,
        seen_end: u64::MAX,
        seen_life: 0,
        until: Some(proto::JournalEnd {
            partition,
            end: u64::MAX,
            ..proto::JournalEnd::default()
        }),
    };
    let refused = backups
        .read_journal(journal(1 << 16))
        .await
        .expect_err("no such partition");
    assert_eq!(refused.code(), tonic::Code::InvalidArgument);
    let found = backups.read_journal(journal(0)).await.expect("an answer");
    assert!(found.into_inner().keys.is_empty());
    series.harness.end().await;
}
