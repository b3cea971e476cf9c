//! Backups that earlier releases wrote: their formats, and what they could hold that a new backup cannot.
//!
//! The files in `tests/golden-backups` are never rewritten. Its README says what they hold.

use crate::harness::{Harness, Node, getting, plugin_bytes, texts};
use bytes::Bytes;
use rejoin_cli::backup::block::{Block, Header};
use rejoin_cli::backup::file::{
    FORMAT, FORMAT_WITH_INDEX, FORMAT_WITHOUT_INDEX, FileReader, FileWriter,
};
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::causality::dot::{ActorSource, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_sandbox::library::digest_of;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

fn golden(name: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    root.join("tests/golden-backups").join(name)
}

async fn run(harness: &Harness, command: &str, path: &Path) -> Result<Value, String> {
    let line = format!("backup {command} {}", path.display());
    Ok(harness.run(0, &line).await?.remove(0))
}

async fn get(node: &Node, bucket: &str, key: &str) -> proto::GetResponse {
    node.try_get(getting(bucket, key)).await.expect("the get")
}

/// Verifies and restores a golden backup. `late` is what only its increment holds.
async fn check_golden(name: &str, late: &[&str]) {
    let harness = Harness::of(1).await;
    let verified = run(&harness, "verify", &golden(name)).await;
    let verified = verified.expect("it is whole");
    assert_eq!(verified["merges_repeated"]["equal"], 1);
    assert_eq!(verified["merge_on_put_off"], json!([]));
    let restored = run(&harness, "restore --n 1", &golden(name)).await;
    restored.expect("it is restored");
    let node = harness.node(0).await;
    assert_eq!(texts(&get(&node, "notes", "siblings").await), ["a", "b"]);
    assert_eq!(texts(&get(&node, "notes", "late").await), late);
    assert_eq!(texts(&get(&node, "greatest", "k").await), ["7"]);
    assert!(get(&node, "notes", "deleted").await.siblings[0].tombstone);
    let typed = get(&node, "notes", "typed").await.values.remove(0);
    assert_eq!(typed.content_type, "text/plain");
    assert_eq!(typed.metadata["author"], "anna");
    for key in 0..8 {
        let found = get(&node, "hinted", &key.to_string()).await;
        assert_eq!(texts(&found), ["value"], "{key}");
    }
    let bucket = node.properties("greatest").await.expect("it was created");
    assert_eq!(bucket.merge_on_put, Some(true));
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_first_form_of_format_1_is_restored() {
    check_golden("format-1-first-form.backup", &[]).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_chain_of_format_1_is_restored() {
    check_golden("format-1", &["value"]).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_chain_of_format_2_is_restored() {
    check_golden("format-2", &["value"]).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_chain_of_format_3_is_restored() {
    check_golden("format-3", &["value"]).await;
}

#[test]
fn every_golden_file_is_read_to_its_end() {
    let first_form = golden("format-1-first-form.backup");
    assert_eq!(kinds_and_format(&first_form).1, 1);
    for format in 1..=FORMAT {
        let files = std::fs::read_dir(golden(&format!("format-{format}"))).expect("golden files");
        let formats = files.map(|file| kinds_and_format(&file.expect("a file").path()).1);
        assert_eq!(formats.collect::<Vec<_>>(), [format; 2]);
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn formats_4_and_5_restore_the_concurrent_values_of_a_document() {
    for format in [4, 5] {
        let harness = Harness::of(1).await;
        run(
            &harness,
            "restore --n 1",
            &golden(&format!("format-{format}")),
        )
        .await
        .expect("it is restored");
        let node = harness.node(0).await;
        assert_eq!(
            texts(&get(&node, "lists", "k").await),
            [r#"{"title":"a","jam":1}"#, r#"{"title":"b","jam":1}"#]
        );
        let folder = tempfile::tempdir().expect("a temporary folder");
        let made = run(&harness, "create --out", folder.path())
            .await
            .expect("a backup");
        assert_eq!(
            kinds_and_format(Path::new(made["file"].as_str().expect("a path"))).1,
            format
        );
        harness.end().await;
    }
}

fn kinds_and_format(file: &Path) -> (Vec<std::mem::Discriminant<Block>>, u8) {
    let bytes = std::fs::read(file).expect("a backup");
    let (mut reader, _) = FileReader::open(&bytes[..]).expect("a backup");
    let blocks = std::iter::from_fn(|| reader.block().expect("it is whole"));
    let kinds = blocks.map(|block| std::mem::discriminant(&block)).collect();
    (kinds, reader.format())
}

#[tokio::test]
async fn a_new_backup_has_the_latest_golden_format_and_a_later_one_is_not_called_damaged() {
    let harness = Harness::of(1).await;
    harness.edit("bucket create notes --n 1 --changes 1h").await;
    harness.run(0, "put notes k v").await.expect("the put");
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("new.backup");
    let made = run(&harness, "create --out", &file).await;
    made.expect("a backup");
    let dated = run(&harness, "create --out", folder.path()).await;
    let dated = PathBuf::from(dated.expect("a backup")["file"].as_str().expect("a path"));
    for (file, wanted) in [(&file, FORMAT_WITHOUT_INDEX), (&dated, FORMAT_WITH_INDEX)] {
        let (kinds, format) = kinds_and_format(file);
        assert_eq!(format, wanted);
        let files = std::fs::read_dir(golden(&format!("format-{format}"))).expect("golden files");
        let known: Vec<_> = files
            .flat_map(|file| kinds_and_format(&file.expect("a file").path()).0)
            .collect();
        assert!(
            kinds.iter().all(|kind| known.contains(kind)),
            "a new kind of block needs a new format number"
        );
    }

    let mut bytes = std::fs::read(&file).expect("the backup");
    bytes[b"REJOINBK".len()] = FORMAT + 1;
    std::fs::write(&file, bytes).expect("written");
    let error = run(&harness, "verify", &file).await.expect_err("too new");
    assert!(error.contains("or a later one"), "{error}");
    assert!(!error.contains("not whole"), "{error}");
    harness.end().await;
}

fn notes() -> BucketName {
    BucketName::new("notes").expect("a good name")
}

fn record(generation: u64, key: &'static str) -> BackupRecord {
    let mut object = Object::default();
    let actor = ActorSource::new(Incarnation(1)).fresh();
    object.event(actor, Version::value("7", 1));
    BackupRecord {
        key: Key::new(notes().of(generation), key.into()).expect("a good key"),
        object,
        replaced: Vec::new(),
    }
}

/// A backup of format 1 whose catalog is the result of these edits of the bucket `notes`.
fn written(edits: Vec<Fact>, plugin: Option<Bytes>, records: Vec<BackupRecord>) -> NamedTempFile {
    let mut catalog = Catalog::default();
    for fact in edits {
        let node = NodeId::new("n1").expect("a good name");
        let edited = catalog.edit(Subject::Bucket(notes()), fact, node);
        edited.expect("in bounds");
    }
    let header = Header {
        cluster: "dev".to_owned(),
        version: "0.1.0".to_owned(),
        created_at_ms: 1,
        partitions: 1,
        nodes: vec!["n1".to_owned()],
        without: Vec::new(),
        buckets: Vec::new(),
        ring_hash: None,
    };
    let file = NamedTempFile::new().expect("a temporary file");
    let mut writer = FileWriter::begin_in_format(1, file, header).expect("written");
    let plugin = plugin.map(|bytes| Block::Plugin(digest_of(&bytes), bytes));
    let blocks = [Block::Catalog(catalog.encode())].into_iter().chain(plugin);
    for block in blocks.chain([Block::Records(records), Block::Mark(1)]) {
        writer.block(&block).expect("written");
    }
    writer.end().expect("written").0
}

/// A backup in which a plugin of the corpus merges on put, as if an earlier law check had passed it.
fn merged_by(plugin: &str) -> NamedTempFile {
    let plugin = plugin_bytes(&format!("../corpus/bin/{plugin}.wasm"));
    let properties = Properties {
        policy: Policy::Resolver(Binding::new(digest_of(&plugin))),
        merge_on_put: true,
        ..Properties::default()
    };
    let edits = vec![Fact::Bucket(properties)];
    written(edits, Some(plugin), vec![record(0, "k")])
}

#[tokio::test]
#[ignore = "long"]
async fn a_resolver_that_the_law_check_now_faults_is_restored_without_merge_on_put() {
    let file = merged_by("first-wins");
    let harness = Harness::of(1).await;
    for command in ["restore --n 1", "verify"] {
        let report = run(&harness, command, file.path()).await.expect(command);
        let off = &report["merge_on_put_off"][0];
        assert_eq!(off["bucket"], "notes", "{report}");
        assert!(off.to_string().contains("not commutative"), "{off}");
    }
    let node = harness.node(0).await;
    assert_eq!(texts(&get(&node, "notes", "k").await), ["7"]);
    let bucket = node.properties("notes").await.expect("it was created");
    assert!(bucket.resolver.is_some());
    assert_eq!(bucket.merge_on_put, Some(false));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_records_of_a_resolver_that_the_law_check_now_refuses_are_restored() {
    let file = merged_by("trap-on-sample");
    let harness = Harness::of(1).await;
    for command in ["restore --n 1", "verify"] {
        let report = run(&harness, command, file.path()).await.expect(command);
        assert_eq!(report["merge_on_put_off"][0]["bucket"], "notes", "{report}");
    }
    let node = harness.node(0).await;
    assert_eq!(texts(&get(&node, "notes", "k").await), ["7"]);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn records_of_a_removed_bucket_in_an_old_backup_are_left_out() {
    let bucket = || Fact::Bucket(Properties::default());
    let up_to_date = vec![bucket(), Fact::Removed { generation: 0 }, bucket()];
    // The catalog came from a node that knew of the removal, or from one that did not.
    for edits in [up_to_date, vec![bucket()]] {
        let file = written(edits, None, vec![record(0, "old"), record(1, "new")]);
        let harness = Harness::of(1).await;
        let restored = run(&harness, "restore --n 1", file.path()).await;
        let node = harness.node(0).await;
        assert!(get(&node, "notes", "old").await.values.is_empty());
        assert_eq!(texts(&get(&node, "notes", "new").await), ["7"]);
        for report in [restored, run(&harness, "verify", file.path()).await] {
            let report = report.expect("it succeeds");
            assert_eq!(report["records"], 1);
            assert_eq!(report["records_left_out"], 1);
        }
        harness.end().await;
    }
}
