//! Plugins that are removed from real clusters: refused while a bucket needs them, and then gone from every disk.

use crate::harness::{Harness, Node, bound, error_info, until};
use crate::support::written_plugins::chooser;
use rejoin_wire::proto::v1 as proto;
use std::path::PathBuf;
use tonic::{Code, Status};

async fn remove(node: &Node, plugin: &str) -> Result<proto::RemovePluginResponse, Status> {
    let asked = node.connection.request(proto::RemovePluginRequest {
        plugin: plugin.to_owned(),
    });
    let reply = node.connection.plugins().remove(asked).await?;
    Ok(reply.into_inner())
}

/// The files of a plugin on the disk of one node: what was uploaded, and what was compiled of it.
fn files(harness: &Harness, place: usize, digest: &str) -> Vec<PathBuf> {
    let plugins = harness.cluster.folder(place).join("plugins");
    let folders = [plugins.join("native"), plugins].into_iter();
    let entries = folders.flat_map(|folder| std::fs::read_dir(folder).expect("a folder"));
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths
        .filter(|path| path.to_string_lossy().contains(digest))
        .collect()
}

async fn deleted(harness: &Harness, place: usize, digest: &str) {
    until("its files are deleted", async || {
        files(harness, place, digest).is_empty()
    })
    .await;
}

async fn ready(node: &Node, digest: &str) {
    until("it is compiled here", async || {
        let plugins = node.plugins().await;
        plugins.iter().any(|status| {
            status.is_ready && status.plugin.as_ref().is_some_and(|p| p.digest == digest)
        })
    })
    .await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_removed_plugin_is_deleted_from_every_disk_and_can_be_uploaded_again() {
    let mut harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let bytes = chooser("joining", "1.2.3", false);
    let pushed = nodes[0].push(bytes.clone()).await;
    let digest = pushed.plugin.expect("a description").digest;
    for (place, node) in nodes.iter().enumerate() {
        ready(node, &digest).await;
        assert_eq!(files(&harness, place, &digest).len(), 2);
    }
    harness.kill(2).await;
    let removed = remove(&nodes[1], "joining@1.2.3").await;
    let removed = removed.expect("nobody needs it").plugin;
    assert_eq!(removed.expect("what it was").digest, digest);
    for place in [0, 1] {
        deleted(&harness, place, &digest).await;
    }
    assert_eq!(files(&harness, 2, &digest).len(), 2, "this node is away");
    harness.restart(2).await;
    deleted(&harness, 2, &digest).await;
    for node in [&nodes[0], &nodes[1], &harness.node(2).await] {
        assert_eq!(node.plugins().await, []);
    }
    let missing = remove(&nodes[0], &digest).await.expect_err("it is gone");
    assert_eq!(error_info(&missing).0, "NO_SUCH_PLUGIN");

    let again = nodes[0].push(bytes).await.plugin;
    assert_eq!(again.expect("a description").digest, digest);
    for place in 0..3 {
        ready(&harness.node(place).await, &digest).await;
        assert_eq!(files(&harness, place, &digest).len(), 2);
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_plugin_that_a_bucket_needs_is_not_removed_and_the_bucket_is_named() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let node = &nodes[0];
    let mut digests = Vec::new();
    for version in ["1.0.0", "1.1.0"] {
        let pushed = node.push(chooser("joining", version, false)).await;
        digests.push(pushed.plugin.expect("a description").digest);
    }
    let resolved_by = |digest: &str| proto::Properties {
        n: Some(1),
        resolver: Some(bound(digest)),
        merge_on_put: Some(false),
        ..proto::Properties::default()
    };
    node.create("carts", resolved_by(&digests[0])).await;
    let updated = node.update("carts", resolved_by(&digests[1]), &["resolver"]);
    updated.await.expect("another one");
    for (version, purpose) in [
        ("1.0.0", "bucket carts can be rolled back to it"),
        ("1.1.0", "it is the resolver of bucket carts"),
    ] {
        let refused = remove(node, &format!("joining@{version}")).await;
        let refused = refused.expect_err("the bucket needs it");
        assert_eq!(refused.code(), Code::FailedPrecondition);
        assert_eq!(error_info(&refused).0, "PLUGIN_IN_USE");
        assert!(refused.message().contains(purpose), "{refused}");
    }
    node.remove("carts").await;
    for digest in &digests {
        remove(node, digest).await.expect("nobody needs it");
        deleted(&harness, 0, digest).await;
    }
    harness.end().await;
}
