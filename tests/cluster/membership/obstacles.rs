//! `cluster status`, `members` and `reap` name what background work waits for, and their remedies work.

use crate::harness::{Harness, Node, rejoin_binary, until};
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

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn members_and_reap_say_how_to_confirm_a_removal_that_had_no_majority() {
    let mut harness = Harness::in_zones(2, 4, 0, &[]).await;
    harness.edit("bucket create notes --n 2 --r 1 --w 1").await;
    let node = harness.node(0).await;
    for place in harness.cluster.places_in("z2") {
        harness.kill(place).await;
    }
    let remove = async |nodes: &str| {
        let plan = node.members().await.version + 1;
        let line = format!("cluster remove {nodes} --force --commit {plan} --wait");
        harness.run(0, &line).await.expect(&line).remove(0)["warnings"].to_string()
    };
    assert!(remove("--zone z2").await.contains("no majority agreed"));
    for command in ["members", "reap"] {
        let mut rejoin = tokio::process::Command::new(rejoin_binary());
        rejoin.args(["--server", &harness.cluster.url(0), "cluster", command]);
        let output = rejoin.output().await.expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout);
        assert_eq!(text.matches("without a majority").count(), 2, "{text}");
        let remedy = "`rejoin cluster remove n2 n4 --force`";
        assert_eq!(text.matches(remedy).count(), 1, "{text}");
    }
    let raise = "bucket set notes --w 2";
    harness.run(0, raise).await.expect(raise);
    reports(&node, "n4", "unconfirmed", "quorum_change").await;

    // The zone still stands for the node that is left, although the latest change does not record it.
    for nodes in ["n2", "--zone z2"] {
        assert!(!remove(nodes).await.contains("no majority agreed"));
    }
    until("nothing waits", async || {
        let reaping = harness.run(0, "cluster reap").await.expect("the state");
        let bucket = harness.run(0, "bucket describe notes").await;
        reaping[0]["obstacles"] == serde_json::json!([])
            && bucket.expect("the bucket")[0]["transition"].is_null()
    })
    .await;
}
