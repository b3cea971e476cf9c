//! Nodes of two releases in one cluster: they serve, join and repair together, and the cluster works by what all speak.

use super::harness::{Harness, Node, converged, error_info, texts, until};
use rejoin_core::metadata::facts::{PROTOCOL_MAX, PROTOCOL_MIN};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

/// Has the node at `place` speak no later version when it is started next.
fn speak(harness: &Harness, place: usize, version: u32) {
    let file = harness.cluster.config_file(place);
    let config = std::fs::read_to_string(&file).expect("its configuration");
    let lines = config
        .lines()
        .map(|line| match line.starts_with("protocol_max") {
            true => format!("protocol_max = {version}"),
            false => line.to_owned(),
        });
    let lines: Vec<String> = lines.collect();
    std::fs::write(&file, lines.join("\n")).expect("written");
}

/// Waits until it and so many others reach each other again.
pub async fn restart_speaking(harness: &mut Harness, place: usize, version: u32, others: usize) {
    speak(harness, place, version);
    let stopped = harness.cluster.stop_node(place).await;
    assert!(stopped.expect("it can be stopped"));
    harness.restart(place).await;
    for node in 0..=others {
        harness.node(node).await.reaches(others).await;
    }
}

async fn explain(node: &Node, key: &str) -> Result<proto::ExplainResponse, Status> {
    let asked = proto::ExplainRequest {
        bucket: "notes".to_owned(),
        key: key.to_owned().into(),
    };
    let asked = node.connection.request(asked);
    Ok(node.connection.cluster().explain(asked).await?.into_inner())
}

pub async fn cluster_works_by(nodes: &[Node], version: u32) {
    until(
        &format!("the cluster works by version {version}"),
        async || {
            for node in nodes {
                if node.members().await.cluster_version != version {
                    return false;
                }
            }
            true
        },
    )
    .await;
}

#[tokio::test]
async fn a_rolling_upgrade_goes_through_a_mixed_cluster_that_serves_repairs_and_lets_nodes_join() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    cluster_works_by(&nodes, PROTOCOL_MAX).await;
    restart_speaking(&mut harness, 1, PROTOCOL_MIN, 2).await;
    let nodes = harness.nodes().await;
    cluster_works_by(&nodes, PROTOCOL_MIN).await;

    // They serve, in both directions.
    until("all three take a write", async || {
        let asked = super::harness::putting("notes", "key", "old");
        nodes[1].try_put(asked).await.is_ok()
    })
    .await;
    let first = nodes[1].get("notes", "key").await;
    nodes[0]
        .put_after("notes", "key", "new", &first.context)
        .await;
    for node in &nodes {
        assert_eq!(texts(&node.get("notes", "key").await), ["new"]);
    }
    // What a node has missed is repaired.
    harness.cluster.isolate(1);
    until("two nodes take a write", async || {
        let asked = super::harness::putting("notes", "missed", "value");
        nodes[0].try_put(asked).await.is_ok()
    })
    .await;
    harness.cluster.rejoin(1);
    harness.all_connected().await;
    converged(&nodes, "notes", "missed").await;
    // What needs the later version is refused with the name of who lacks it.
    let refused = explain(&nodes[0], "key").await.expect_err("n2 cannot");
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(error_info(&refused).0, "CLUSTER_VERSION");
    assert!(refused.message().contains("[n2]"), "{refused}");
    // A node of the later release joins.
    harness.restart(3).await;
    nodes[0].settles_with(4).await;
    cluster_works_by(&nodes, PROTOCOL_MIN).await;
    let members = nodes[0].members().await.nodes;
    let spoken: Vec<u32> = members.iter().map(|node| node.protocol_max).collect();
    assert_eq!(
        spoken,
        [PROTOCOL_MAX, PROTOCOL_MIN, PROTOCOL_MAX, PROTOCOL_MAX]
    );

    // The last node is upgraded, and with it the cluster.
    restart_speaking(&mut harness, 1, PROTOCOL_MAX, 3).await;
    let nodes = harness.nodes().await;
    cluster_works_by(&nodes, PROTOCOL_MAX).await;
    // A replica that is slow to answer counts as different.
    until("all replicas are shown to be equal", async || {
        explain(&nodes[0], "key").await.expect("all can").is_equal
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn older_node_neither_joins_nor_replaces_a_member_once_a_bucket_has_collections() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 2, 1).await;
    harness
        .edit("bucket create feed --n 2 --collection-separator /")
        .await;
    let first = harness.node(0).await;
    let refusal = |node: usize| format!("node n{} speaks version 5", node + 1);

    speak(&harness, 2, 5);
    harness.restart(2).await;
    harness.logs(0, &refusal(2)).await;
    assert_eq!(first.members().await.nodes.len(), 2);
    speak(&harness, 2, PROTOCOL_MAX);
    harness.kill(2).await;
    harness.restart(2).await;
    first.settles_with(3).await;

    // A member does not start on its data, and is not let in without it.
    harness.kill(1).await;
    speak(&harness, 1, 5);
    harness.cluster.start_node(1).await.expect_err("too old");
    harness.logs(1, "the bucket feed needs version 6").await;
    std::fs::remove_dir_all(harness.cluster.folder(1)).expect("removed");
    harness.restart(1).await;
    harness.logs(0, &refusal(1)).await;
    assert_eq!(first.members().await.cluster_version, PROTOCOL_MAX);
    harness.end().await;
}
