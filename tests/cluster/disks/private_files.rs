//! What nodes and commands put on a disk: nobody but its owner may read it.
//!
//! Looks at all that was made, whatever its name.

use crate::harness::{ENGINES, Harness, engine_name, rejoin_binary};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use tokio::process::Command;

/// Everything in a folder that others may read, write or enter.
fn open_to_others(folder: &Path, found: &mut Vec<String>) {
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let entry = entry.expect("an entry");
        let (path, facts) = match entry.metadata() {
            // The node runs, and has renamed or deleted it.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            facts => (entry.path(), facts.expect("facts")),
        };
        let mode = facts.permissions().mode() & 0o777;
        if !facts.is_symlink() && mode & 0o077 != 0 {
            found.push(format!("{mode:o} {}", path.display()));
        }
        if facts.is_dir() {
            open_to_others(&path, found);
        }
    }
}

fn check(folder: &Path) {
    let mut found = Vec::new();
    open_to_others(folder, &mut found);
    assert!(found.is_empty(), "others may use {found:#?}");
}

async fn rejoin(folder: &Path, arguments: &[&str]) {
    let mut command = Command::new(rejoin_binary());
    let output = command.args(arguments).current_dir(folder).output().await;
    let output = output.expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {said}");
}

#[tokio::test]
#[ignore = "long"]
async fn only_its_owner_may_read_what_a_node_and_a_backup_store() {
    for &storage in ENGINES {
        let mut harness = Harness::stored_in(storage, 1).await;
        let node = harness.node(0).await;
        let alone = proto::Properties {
            n: Some(1),
            r: Some(1),
            w: Some(1),
            ..proto::Properties::default()
        };
        node.create("notes", alone).await;
        node.push_file("shopping-cart.wasm").await;
        let folder = harness.cluster.folder(0);
        let outer = folder.parent().expect("that of the cluster").to_owned();
        let url = harness.cluster.url(0);
        let backup = [
            "--server",
            &url,
            "backup",
            "create",
            "--out",
            "saved.backup",
        ];
        rejoin(&outer, &backup).await;
        check(&outer);
        // An earlier release has left it open.
        harness.kill(0).await;
        let open = |path: &Path| {
            let mode = std::fs::Permissions::from_mode(0o755);
            std::fs::set_permissions(path, mode).expect("it is ours");
        };
        let engine = folder.join(engine_name(storage));
        let file = engine.join(match storage {
            StorageEngine::Rocksdb => "IDENTITY",
            _ => "db",
        });
        for path in [&folder, &engine, &file] {
            open(path);
        }
        harness.restart(0).await;
        check(&outer);
        harness.end().await;
    }
}

#[tokio::test]
async fn only_its_owner_may_read_what_the_commands_for_certificates_and_tokens_make() {
    let folder = tempfile::tempdir().expect("a folder");
    let node = [
        "cert",
        "node",
        "n1",
        "--host",
        "127.0.0.1",
        "--authority",
        "authority",
        "--out",
        "n1",
    ];
    for arguments in [
        &["cert", "authority", "--out", "authority"][..],
        &node,
        &["token", "new", "anna", "--out", "anna.token"],
    ] {
        rejoin(folder.path(), arguments).await;
    }
    check(folder.path());
}
