//! A binary that was built without RocksDB refuses its folders and its setting.
//!
//! Invariant: what it refuses is left as it was.

use super::golden;
use super::packing::{pack, unpack};
use crate::harness::WAIT_MAX;
use std::fs;
use std::path::Path;
use tokio::process::Command;
use tokio::time::timeout;

async fn is_refused(folder: &Path, line: &str) {
    // `REJOIN_BINARY` may have other features than these tests.
    let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command
        .args(line.split(' '))
        .current_dir(folder)
        .kill_on_drop(true);
    let output = timeout(WAIT_MAX, command.output())
        .await
        .expect("it ends")
        .expect("it runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{line}");
    assert!(
        error.contains("was built without RocksDB"),
        "{line}: {error}"
    );
}

async fn start_is_refused(folder: &Path, engine: &str) {
    let config = format!(
        "node = \"n1\"\ndata = \"data\"\nstorage = \"{engine}\"\nclient = \"127.0.0.1:0\"\n\
         peer = \"127.0.0.1:0\"\ninsecure = true\n[[members]]\nnode = \"n1\"\npeer = \"127.0.0.1:1\"\n"
    );
    fs::write(folder.join("n1.toml"), config).expect("writes");
    is_refused(folder, "serve --with-parent --config n1.toml").await;
}

#[tokio::test]
async fn the_rocksdb_setting_and_a_rocksdb_folder_are_refused_untouched() {
    let scratch = tempfile::tempdir().expect("a temporary folder");
    let folder = scratch.path();
    let data = folder.join("data");
    start_is_refused(folder, "rocksdb").await;
    assert!(!data.exists());

    let kept = golden("rocksdb").pop().expect("a golden folder");
    unpack(&fs::read(kept.join("n1.folder")).expect("reads"), &data);
    let before = pack(&data);
    for engine in ["rocksdb", "sled"] {
        start_is_refused(folder, engine).await;
    }
    for command in ["compact", "convert --to sled", "accept-rollback"] {
        is_refused(folder, &format!("storage {command} --data data")).await;
    }
    assert!(pack(&data) == before, "the folder has changed");
}
