//! A node that refuses to start still has all that was in its folder.

use crate::harness::{Harness, engine_name, getting, putting, texts};
use rejoin_server::config::StorageEngine;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const KEYS: usize = 100;

fn value(number: usize) -> String {
    format!("<the value of key {number}>")
}

/// The files and offsets at which the fourth value is stored.
fn copies(database: &Path) -> Vec<(PathBuf, u64)> {
    let value = value(3);
    let mut found = Vec::new();
    for entry in fs::read_dir(database).expect("lists").flatten() {
        let bytes = fs::read(entry.path()).unwrap_or_default();
        let windows = bytes.windows(value.len()).zip(0..);
        let matches = windows.filter(|(part, _)| *part == value.as_bytes());
        found.extend(matches.map(|(_, offset)| (entry.path(), offset)));
    }
    found
}

fn flip(bits: &[(PathBuf, u64)]) {
    for (path, offset) in bits {
        let file = fs::File::options().read(true).write(true).open(path);
        let file = file.expect("the damaged file is still there");
        let mut byte = [0];
        file.read_exact_at(&mut byte, *offset).expect("reads");
        file.write_all_at(&[byte[0] ^ 1], *offset).expect("writes");
    }
}

async fn all_values_return_with_the_flipped_bit(storage: StorageEngine) {
    let mut harness = Harness::stored_in(storage, 1).await;
    harness.edit("bucket create notes --n 1 --r 1 --w 1").await;
    let node = harness.node(0).await;
    for number in 0..KEYS {
        let request = putting("notes", &format!("key-{number}"), &value(number));
        node.try_put(request).await.expect("the put");
    }
    harness.kill(0).await;
    let mut bits = copies(&harness.cluster.folder(0).join(engine_name(storage)));
    // In redb, all copies but one are in free pages.
    if storage != StorageEngine::Redb {
        bits.truncate(1);
    }
    flip(&bits);
    for _ in 0..3 {
        let started = harness.cluster.start_node(0).await;
        assert!(started.is_err(), "it started without some of its keys");
    }
    harness.logs(0, "It holds the only copy").await;

    flip(&bits);
    harness.restart(0).await;
    let node = harness.node(0).await;
    for number in 0..KEYS {
        let request = getting("notes", &format!("key-{number}"));
        let reply = node.try_get(request).await.expect("the get");
        assert_eq!(texts(&reply), [value(number)]);
    }
    harness.end().await;
}

#[tokio::test]
async fn refused_start_on_sled_loses_no_value() {
    all_values_return_with_the_flipped_bit(StorageEngine::Sled).await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn refused_start_on_redb_loses_no_value() {
    all_values_return_with_the_flipped_bit(StorageEngine::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
async fn refused_start_on_rocksdb_loses_no_value() {
    all_values_return_with_the_flipped_bit(StorageEngine::Rocksdb).await;
}
