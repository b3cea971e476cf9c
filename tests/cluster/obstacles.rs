//! `cluster status` names what background work waits for, and its remedies work.

use crate::harness::{Harness, Node, until};
use proto::change_request::Wish;
use rejoin_wire::proto::v1 as proto;

/// Waits until the status says that this work is delayed by this node, for this cause.
pub async fn reports(asked: &Node, node: &str, cause: &str, work: &str) {
    until(&format!("{work} waits: {node} {cause}"), async || {
        asked.status().await.obstacles.iter().any(|obstacle| {
            obstacle.node == node
                && obstacle.cause == cause
                && obstacle.delays.iter().any(|delayed| delayed == work)
        })
    })
    .await;
}

#[tokio::test]
async fn status_names_a_pause_and_a_dead_node_until_their_remedies_are_applied() {
    let mut harness = Harness::of(4).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.edit("cluster policy --paused true").await;
    harness.kill(3).await;
    reports(&node, "n4", "down", "key_removal").await;
    let printed = harness.run(0, "cluster status").await.expect("the status");
    assert!(
        printed[0]["obstacles"]
            .to_string()
            .contains("rejoin cluster remove n4")
    );

    node.change(Wish::Remove("n4".to_owned()), true).await;
    reports(&node, "", "paused", "member_removal").await;
    harness
        .run(0, "cluster policy --paused false")
        .await
        .expect("it resumes");
    node.settles_with(3).await;
    until("nothing waits", async || {
        node.status().await.obstacles.is_empty()
    })
    .await;
}
