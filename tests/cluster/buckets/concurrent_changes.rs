//! Edits of one row of the metadata at the same time: every answer is true, or says that another edit was faster.

use crate::harness::{Harness, Node, bound, error_info};
use crate::support::written_plugins::chooser;
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

const ROUNDS: usize = 50;

async fn pause(node: &Node) -> Result<proto::Bucket, Status> {
    let asked = proto::PauseRequest {
        bucket: "carts".to_owned(),
        is_paused: true,
    };
    let reply = node.connection.plugins().pause(asked).await?;
    Ok(reply.into_inner().bucket.expect("a bucket"))
}

async fn resume(node: &Node) {
    let asked = proto::PauseRequest {
        bucket: "carts".to_owned(),
        is_paused: false,
    };
    let reply = node.connection.plugins().pause(asked).await;
    reply.expect("nobody else edits");
}

/// Has `plugin` tried beside the bound one; none: nothing is tried.
async fn shadow(node: &Node, plugin: &str) -> Result<proto::Bucket, Status> {
    let asked = proto::ShadowRequest {
        bucket: "carts".to_owned(),
        plugin: plugin.to_owned(),
        ..proto::ShadowRequest::default()
    };
    let reply = node.connection.plugins().shadow(asked).await?;
    Ok(reply.into_inner().bucket.expect("a bucket"))
}

/// What is in force for the plugins of the bucket.
async fn in_force(node: &Node) -> proto::Activation {
    let asked = proto::DescribeBucketRequest {
        bucket: "carts".to_owned(),
    };
    let reply = node.connection.buckets().describe(asked).await;
    let bucket = reply.expect("a bucket").into_inner().bucket;
    bucket
        .and_then(|bucket| bucket.activation)
        .expect("it is told")
}

async fn set_policy(
    node: &Node,
    asked: proto::SetPolicyRequest,
) -> Result<proto::MembershipPolicy, Status> {
    let reply = node.connection.cluster().set_policy(asked).await?;
    Ok(reply.into_inner().policy.expect("the policy"))
}

fn assert_overtaken(status: &Status) {
    assert_eq!(status.code(), Code::Aborted, "{status}");
    assert_eq!(error_info(status).0, "OVERTAKEN", "{status}");
}

async fn push(node: &Node, version: &str, keeps_least: bool) -> String {
    let reply = node.push(chooser("joining", version, keeps_least)).await;
    reply.plugin.expect("a description").digest
}

#[tokio::test]
#[ignore = "long"]
async fn a_pause_that_was_answered_is_in_force_whatever_is_edited_beside_it() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let first = push(&node, "1.2.3", false).await;
    let next = push(&node, "1.2.4", true).await;
    let properties = proto::Properties {
        n: Some(1),
        resolver: Some(bound(&first)),
        merge_on_put: Some(false),
        ..proto::Properties::default()
    };
    node.create("carts", properties).await;
    for round in 0..ROUNDS {
        let (paused, tried) = tokio::join!(pause(&node), shadow(&node, &next));
        let found = in_force(&node).await;
        for status in [&paused, &tried]
            .into_iter()
            .filter_map(|said| said.as_ref().err())
        {
            assert_overtaken(status);
        }
        assert!(
            paused.is_ok() || tried.is_ok(),
            "round {round}: one is first"
        );
        if paused.is_ok() {
            assert!(found.is_paused, "round {round}: the pause is lost");
        }
        if tried.is_ok() {
            assert!(found.shadow.is_some(), "round {round}: the shadow is lost");
        }
        if found.is_paused {
            resume(&node).await;
        }
        if found.shadow.is_some() {
            shadow(&node, "").await.expect("nobody else edits");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn two_changes_of_the_policy_at_the_same_time_are_both_in_force() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    for round in 0..ROUNDS {
        let is_even = round % 2 == 0;
        let auto_join = proto::SetPolicyRequest {
            auto_join: Some(is_even),
            ..proto::SetPolicyRequest::default()
        };
        let paused = proto::SetPolicyRequest {
            paused: Some(is_even),
            ..proto::SetPolicyRequest::default()
        };
        let (first, second) = tokio::join!(set_policy(&node, auto_join), set_policy(&node, paused));
        first.expect("nobody else sets auto_join");
        second.expect("nobody else sets paused");
        let policy = node.members().await.policy.expect("a policy");
        let found = (policy.auto_join, policy.paused);
        assert_eq!(found, (is_even, is_even), "round {round}");
    }
    harness.end().await;
}

#[tokio::test]
async fn of_two_nodes_that_create_one_bucket_differently_one_says_so() {
    let harness = Harness::of(2).await;
    let nodes = harness.nodes().await;
    for round in 0..ROUNDS {
        let name = format!("bucket-{round}");
        let asked = |n: u32| proto::CreateBucketRequest {
            bucket: name.clone(),
            properties: Some(proto::Properties {
                n: Some(n),
                ..proto::Properties::default()
            }),
            allow_unlawful: false,
        };
        let (one, two) =
            tokio::join!(nodes[0].try_create(asked(1)), nodes[1].try_create(asked(2)),);
        let in_force = nodes[0].properties(&name).await.expect("one created it").n;
        for (n, said) in [(1, one), (2, two)] {
            match said {
                Ok(_) => assert_eq!(in_force, Some(n), "round {round}: an answer is not true"),
                Err(status) => {
                    let reason = error_info(&status).0;
                    let is_told = matches!(reason.as_str(), "OVERTAKEN" | "BUCKET_EXISTS");
                    assert!(is_told, "round {round}: {status}");
                }
            }
        }
    }
    harness.end().await;
}
