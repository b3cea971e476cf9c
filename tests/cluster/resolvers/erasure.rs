//! A value that a merge has replaced leaves the node and its backups when the bucket's retention ends.

use crate::harness::{Harness, getting, rejoin_binary, texts, until};

const SECRET: &str = "4111-1111";

async fn new_backup_has_secret(harness: &Harness, name: &str) -> bool {
    let path = harness.folder().join(name);
    let line = format!("backup create --out {}", path.display());
    harness.run(0, &line).await.expect("the backup");
    let bytes = std::fs::read(path).expect("its file");
    bytes
        .windows(SECRET.len())
        .any(|part| part == SECRET.as_bytes())
}

#[tokio::test]
async fn expired_merge_leaves_the_node_and_new_backups_and_is_not_restored() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    harness
        .edit("bucket create cards --last-write-wins --n 1")
        .await;
    for value in [SECRET, "public"] {
        harness
            .run(0, &format!("put cards anna {value}"))
            .await
            .expect("the put");
    }
    assert!(new_backup_has_secret(&harness, "old.backup").await);

    harness.edit("bucket set cards --retain 1ms").await;
    assert!(!new_backup_has_secret(&harness, "new.backup").await);
    until("the merge log is empty", async || {
        node.record("cards", "anna").await.retained.is_empty()
    })
    .await;

    let old = harness.folder().join("old.backup");
    let output = tokio::process::Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(0), "backup", "restore"])
        .arg(&old)
        .output()
        .await
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let said = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    assert!(said.contains("--retain cannot be undone"), "{said}");
    assert!(said.contains("restored: 1 records"), "{said}");
    assert!(node.record("cards", "anna").await.retained.is_empty());
    let found = node.try_get(getting("cards", "anna")).await;
    assert_eq!(texts(&found.expect("the get")), ["public"]);
    harness.end().await;
}
