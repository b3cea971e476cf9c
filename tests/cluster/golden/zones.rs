//! The data folders of five nodes in two zones, stopped during a cut between the zones.
//!
//! They pin the stored form of a bucket with replicas per zone, and which nodes own its keys.

use super::packing::{pack, unpack};
use crate::harness::{Harness, until};
use crate::zones::zoned::{LOCAL, cut, heal, keys, primaries, put_keys, read, replicated};
use rejoin_wire::proto::v1 as proto;
use std::path::PathBuf;

const KEPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/zones");
const NODES: usize = 5;

fn file(place: usize) -> PathBuf {
    PathBuf::from(format!("{KEPT}/n{}.folder", place + 1))
}

/// Without anti-entropy, which would hide a record on the wrong node and a lost hint.
async fn cluster() -> Harness {
    Harness::in_zones(2, NODES, 0, &[("REJOIN_ANTI_ENTROPY_INTERVAL", "0")]).await
}

async fn write() {
    let mut harness = cluster().await;
    harness
        .edit(&format!("bucket create b {LOCAL} --write-zones 2"))
        .await;
    let node = harness.node(1).await;
    put_keys(&node, "b").await;
    for key in keys() {
        replicated(&harness, "b", &key).await;
    }
    cut(&harness, "z1");
    harness
        .run(1, "put b missed hinted --write-zones 0")
        .await
        .expect("the put");
    until("it is kept for the other zone", async || {
        node.counter("hints_pending").await > 0
    })
    .await;
    std::fs::create_dir_all(KEPT).expect("a folder");
    for place in 0..NODES {
        assert!(harness.cluster.stop_node(place).await.expect("it stops"));
        std::fs::write(file(place), pack(&harness.cluster.folder(place))).expect("written");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_stored_bucket_with_replicas_per_zone_keeps_its_settings_owners_and_hints() {
    if std::env::var("REJOIN_GOLDEN").as_deref() == Ok("write") && !file(0).exists() {
        write().await;
    }
    let mut harness = cluster().await;
    for place in 0..NODES {
        harness.kill(place).await;
        let folder = harness.cluster.folder(place);
        std::fs::remove_dir_all(&folder).expect("removed");
        unpack(&std::fs::read(file(place)).expect("a node"), &folder);
    }
    cut(&harness, "z1");
    for place in 0..NODES {
        harness.restart(place).await;
    }
    let nodes = harness.nodes().await;
    let stored = nodes[0].properties("b").await.expect("the bucket");
    assert_eq!(
        (
            stored.replicas_per_zone(),
            stored.quorum(),
            stored.write_zones()
        ),
        (2, proto::Quorum::Local, 2)
    );
    for key in keys() {
        let owners = primaries(&harness, "b", &key).await;
        for (place, node) in nodes.iter().enumerate() {
            let versions = node.record("b", &key).await.siblings.len();
            assert_eq!(
                versions,
                usize::from(owners.contains(&place)),
                "{key} at node {place}"
            );
        }
    }
    heal(&harness, "z1");
    replicated(&harness, "b", "missed").await;
    assert_eq!(read(&nodes[0], "b", "missed").await, ["hinted"]);
    harness.end().await;
}
