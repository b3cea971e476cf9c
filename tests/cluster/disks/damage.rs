//! A bit flips in the database of a running node. No read or backup takes the record for a missing one.

use crate::harness::{Harness, converged, rejoin_binary, until};
use rejoin_core::metadata::journal::WHOLE_KEY;
use rejoin_server::config::StorageEngine;
use std::os::unix::fs::FileExt as _;

const VALUE: &str = "value-that-rots";

/// Nodes that read every record from their files, each with the keys `bad` and `good`.
async fn uncached(nodes: usize) -> Harness {
    let settings = [("REJOIN_CACHE_BYTES", "0"), ("REJOIN_PARTITIONS", "16")];
    let harness = Harness::with_settings(StorageEngine::Redb, nodes, 0, &settings).await;
    harness
        .edit(&format!(
            "bucket create notes --n {nodes} --r 1 --w {nodes}"
        ))
        .await;
    for (key, value) in [("bad", VALUE), ("good", "other")] {
        let put = format!("put notes {key} {value} --dw {nodes}");
        harness.run(0, &put).await.expect("the put");
    }
    harness
}

/// Damages `bad` at the first node, also in the outdated pages that still have it.
async fn flip_a_bit(harness: &Harness) {
    harness.pause(0).await;
    let path = harness.cluster.folder(0).join("redb/db");
    let bytes = std::fs::read(&path).expect("the database");
    let file = std::fs::File::options()
        .write(true)
        .open(&path)
        .expect("the database");
    let mut flips = 0;
    for (offset, window) in bytes.windows(VALUE.len()).enumerate() {
        if window == VALUE.as_bytes() {
            file.write_all_at(&[window[0] ^ 1], offset as u64)
                .expect("the write");
            flips += 1;
        }
    }
    harness.cluster.resume(0);
    assert!(flips > 0, "the value is in the file");
}

#[tokio::test]
async fn damaged_only_copy_fails_gets_exports_and_backups_until_it_is_restored_or_deleted() {
    let harness = uncached(1).await;
    let run = async |line: &str| harness.run(0, line).await;
    let folder = harness.folder().display().to_string();
    run(&format!("backup create --out {folder}/chain/"))
        .await
        .expect("the backup");
    flip_a_bit(&harness).await;

    let error = run("export notes").await.expect_err("a key is missing");
    assert!(error.contains("whole partition"), "{error}");
    let partial = run("export notes --allow-partial").await;
    assert_eq!(partial.expect("the other key").len(), 1);
    let error = run("get notes bad").await.expect_err("it is damaged");
    assert!(error.contains("notes/bad is damaged"), "{error}");
    let error = run("put notes bad new --if-absent")
        .await
        .expect_err("it may exist");
    assert!(error.contains("could not be read"), "{error}");
    let error = run(&format!("backup create --out {folder}/after"))
        .await
        .expect_err("it has a gap");
    assert!(error.contains("notes/bad is damaged"), "{error}");
    let saved = run(&format!("backup verify {folder}/after")).await;
    assert_eq!(saved.expect("the rest is saved")[0]["values"], 1);

    run(&format!(
        "backup create --out {folder}/chain/ --incremental"
    ))
    .await
    .expect_err("it has a gap");
    run(&format!("backup restore {folder}/chain/"))
        .await
        .expect("the restore");
    assert_eq!(run("export notes").await.expect("both keys").len(), 2);
    flip_a_bit(&harness).await;
    run("delete notes bad --force").await.expect("the delete");
    assert_eq!(run("export notes").await.expect("one key").len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn good_copies_keep_exports_and_backups_whole_and_replace_a_damaged_one() {
    let harness = uncached(3).await;
    let nodes = harness.nodes().await;
    flip_a_bit(&harness).await;
    let exported = harness.run(0, "export notes").await;
    assert_eq!(exported.expect("the export").len(), 2);
    converged(&nodes, "notes", "bad").await;

    // Its sync takes the repaired record to the file.
    let put = harness.run(0, "put notes third value --dw 3").await;
    put.expect("the put");
    flip_a_bit(&harness).await;
    let create = format!("backup create --out {}/backup", harness.folder().display());
    let saved = harness.run(0, &create).await.expect("the backup");
    assert_eq!(saved[0]["values"], 3);
    converged(&nodes, "notes", "bad").await;
    assert!(nodes[0].counter("checksum_errors").await >= 2);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn lone_node_with_a_damaged_catalog_starts_only_once_that_is_accepted() -> anyhow::Result<()>
{
    let mut harness = Harness::stored_in(StorageEngine::Redb, 1).await;
    harness.edit("bucket create notes --n 1").await;
    harness
        .run(0, "put notes key value")
        .await
        .expect("the put");
    assert!(harness.cluster.stop_node(0).await?);
    let folder = harness.cluster.folder(0);
    let database = redb::Database::open(folder.join("redb/db"))?;
    let transaction = database.begin_write()?;
    let items = redb::TableDefinition::<&[u8], &[u8]>::new("items");
    transaction
        .open_table(items)?
        .insert(WHOLE_KEY, &b"no envelope"[..])?;
    transaction.commit()?;
    drop(database);

    assert!(harness.cluster.start_node(0).await.is_err());
    harness
        .logs(0, "definitions of the buckets are damaged")
        .await;
    let accepted = std::process::Command::new(rejoin_binary())
        .args(["storage", "accept-rollback", "--data"])
        .arg(folder)
        .output()?;
    assert!(accepted.status.success(), "{accepted:?}");
    harness.restart(0).await;
    harness.edit("bucket create notes --n 1").await;
    until("the key is back", async || {
        harness
            .run(0, "export notes")
            .await
            .is_ok_and(|keys| keys.len() == 1)
    })
    .await;
    harness.end().await;
    Ok(())
}
