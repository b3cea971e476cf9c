//! Killed, paused and cut-off nodes: what goes on, what is refused and how, what is there afterwards.

use crate::harness::{
    Harness, Node, bound, converged, error_info, getting, putting, resolved, texts, until,
};
use rejoin_wire::proto::v1 as proto;
use tonic::Code;

const BREAD: &str = r#"{"items":{"bread":2}}"#;
const EGGS: &str = r#"{"items":{"eggs":12}}"#;
const MERGED: &str = r#"{"items":{"bread":2,"eggs":12}}"#;

/// Three nodes with the bucket `notes`.
async fn notes() -> (Harness, Vec<Node>) {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    (harness, nodes)
}

/// Another key of `notes` in the same partition, and so of the same shard.
async fn beside(node: &Node, key: &str) -> String {
    let partition = node.preference("notes", key).await.partition;
    let mut keys = (0..).map(|count| format!("probe-{count}"));
    loop {
        let other = keys.next().expect("endless");
        if node.preference("notes", &other).await.partition == partition {
            return other;
        }
    }
}

/// The random number of the process that made a dot.
fn incarnation(dot: &str) -> String {
    dot.split('.').next().expect("a dot").to_owned()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_killed_node_comes_back_with_its_durable_data_and_a_new_incarnation() {
    let (mut harness, nodes) = notes().await;
    let before = nodes[0].put("notes", "key", "old").await;
    let record = nodes[0].record("notes", "key").await;
    harness.kill(0).await;
    harness.restart(0).await;
    harness.all_connected().await;
    let node = harness.node(0).await;
    assert_eq!(node.record("notes", "key").await, record, "on its own disk");
    let after = node.put_after("notes", "key", "new", &before.context).await;
    assert_eq!(after.coordinator, before.coordinator);
    assert_ne!(incarnation(&after.dot), incarnation(&before.dot));
    assert_eq!(texts(&node.get("notes", "key").await), ["new"]);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_cluster_killed_as_a_whole_comes_back_with_buckets_plugins_and_data() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let plugin = node.push_file("shopping-cart.wasm").await;
    node.create_resolved("carts", &plugin).await;
    harness.all_agree().await;
    node.put("carts", "anna", BREAD).await;
    harness.node(1).await.put("carts", "anna", EGGS).await;
    for place in 0..3 {
        harness.kill(place).await;
    }
    for place in 0..3 {
        harness.restart(place).await;
    }
    harness.all_connected().await;
    harness.all_agree().await;
    for node in harness.nodes().await {
        until("the plugin is ready again", async || {
            node.plugins().await[0].is_ready
        })
        .await;
        let found = node.get("carts", "anna").await;
        assert_eq!(texts(&found), [MERGED]);
        assert_eq!(found.resolved.expect("how").plugin, plugin);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn with_one_of_three_nodes_down_two_of_three_go_on() {
    let (mut harness, nodes) = notes().await;
    harness.kill(2).await;
    for turn in 0..20 {
        let key = format!("key-{turn}");
        let stored = nodes[turn % 2]
            .try_put(putting("notes", &key, "value"))
            .await;
        assert_eq!(stored.expect("the put").replicas_answered, 2);
        let found = nodes[(turn + 1) % 2].try_get(getting("notes", &key)).await;
        assert_eq!(texts(&found.expect("the get")), ["value"]);
    }
    harness.restart(2).await;
    harness.all_connected().await;
    let back = harness.node(2).await;
    let found = back.get("notes", "key-0").await;
    assert_eq!(texts(&found), ["value"], "the others tell it");
    until("the get has repaired its reader", async || {
        !back.record("notes", "key-0").await.siblings.is_empty()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_known_shortage_is_refused_before_anything_is_stored_and_no_deadline_is_blamed() {
    let (mut harness, nodes) = notes().await;
    // Each shard learns of the loss by itself.
    let probed = beside(&nodes[0], "key").await;
    harness.kill(2).await;
    nodes[0].reaches(1).await;
    nodes[1].reaches(1).await;
    let all = proto::PutRequest {
        w: Some(3),
        ..putting("notes", "key", "everywhere")
    };
    for node in &nodes[..2] {
        until("the node knows of the loss", async || {
            let probe = proto::PutRequest {
                w: Some(3),
                ..putting("notes", &probed, "value")
            };
            let status = node.try_put(probe).await.unwrap_err();
            assert!(!status.message().contains("deadline"), "{status}");
            // A stock retry policy repeats what is unavailable.
            let is_stored_nowhere = error_info(&status).0 == "NOT_STORED";
            assert_eq!(status.code() == Code::Unavailable, is_stored_nowhere);
            is_stored_nowhere
        })
        .await;
        let refused = node.try_put(all.clone()).await.unwrap_err();
        let (reason, metadata) = error_info(&refused);
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
        assert_eq!(
            (reason.as_str(), metadata["outcome"].as_str()),
            ("NOT_STORED", "not-stored")
        );
        assert!(refused.message().contains("2 nodes"), "{refused}");
    }
    for node in &nodes[..2] {
        let two = proto::GetRequest {
            r: Some(2),
            ..getting("notes", "key")
        };
        let found = node.try_get(two).await.expect("two are there");
        assert_eq!(texts(&found), [""; 0]);
        assert!(node.record("notes", "key").await.siblings.is_empty());
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn no_acknowledged_key_is_not_found_while_the_nodes_of_a_cluster_start_one_by_one() {
    let mut harness = Harness::of(5).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let keys: Vec<String> = (0..8).map(|n| format!("key-{n}")).collect();
    for key in &keys {
        let all = proto::PutRequest {
            w: Some(3),
            pw: Some(3), // Not a fallback in the place of a slow replica.
            ..putting("notes", key, "value")
        };
        nodes[0].try_put(all).await.expect("all are there");
    }
    for round in 0..2 {
        for place in 0..5 {
            harness.kill(place).await;
        }
        for place in 0..5 {
            harness.restart(place).await;
            let node = harness.node(place).await;
            let gets = keys.iter().map(|key| {
                let mut asked = tonic::Request::new(getting("notes", key));
                asked.set_timeout(std::time::Duration::from_millis(500));
                let mut kv = node.connection.kv();
                async move { kv.get(asked).await }
            });
            for found in futures_util::future::join_all(gets).await {
                match found {
                    Ok(found) => {
                        assert_eq!(texts(found.get_ref()), ["value"], "round {round}, n{place}")
                    }
                    Err(status) => assert!(
                        matches!(
                            status.code(),
                            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
                        ),
                        "{status}"
                    ),
                }
            }
        }
        harness.all_connected().await;
        for key in &keys {
            let found = harness.node(round).await.get("notes", key).await;
            assert_eq!(texts(&found), ["value"]);
        }
    }
    harness.end().await;
}

#[tokio::test]
async fn with_two_of_three_nodes_down_the_outcome_is_told_as_it_is() {
    let (mut harness, nodes) = notes().await;
    nodes[0].put("notes", "key", "old").await;
    harness.kill(1).await;
    harness.kill(2).await;
    nodes[0].reaches(0).await;

    let failed = nodes[0].try_get(getting("notes", "key")).await.unwrap_err();
    assert_eq!(failed.code(), Code::Unavailable, "not a deadline: {failed}");
    assert_eq!(error_info(&failed).0, "TOO_FEW_REPLICAS");
    assert!(
        failed
            .message()
            .contains("1 of 3 replicas answered, 2 are needed"),
        "{failed}"
    );

    until("the node knows of both losses", async || {
        let status = nodes[0].try_put(putting("notes", "probe", "value")).await;
        error_info(&status.unwrap_err()).0 == "NOT_STORED"
    })
    .await;
    let refused = nodes[0]
        .try_put(putting("notes", "key", "nowhere"))
        .await
        .unwrap_err();
    assert_eq!(
        refused.code(),
        Code::Unavailable,
        "not a deadline: {refused}"
    );
    let (reason, metadata) = error_info(&refused);
    assert_eq!(reason, "NOT_STORED");
    assert_eq!(metadata["outcome"], "not-stored");
    assert!(refused.message().contains("1 nodes"), "{refused}");

    let asked = proto::PutRequest {
        w: Some(1),
        ..putting("notes", "other", "certainly")
    };
    let stored = nodes[0].try_put(asked).await.expect("always writeable");
    assert_eq!(stored.replicas_answered, 1);
    let asked = proto::GetRequest {
        r: Some(1),
        ..getting("notes", "other")
    };
    let found = nodes[0].try_get(asked).await.expect("the get");
    assert_eq!(texts(&found), ["certainly"]);

    harness.restart(1).await;
    harness.restart(2).await;
    harness.all_connected().await;
    let found = harness.node(2).await.get("notes", "other").await;
    assert_eq!(
        texts(&found),
        ["certainly"],
        "no acknowledged write is lost"
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_paused_node_holds_nobody_up_and_catches_up_when_it_goes_on() {
    let (harness, nodes) = notes().await;
    harness.pause(2).await;
    for turn in 0..10 {
        let asked = putting("notes", "key", &turn.to_string());
        nodes[turn % 2]
            .try_put(asked)
            .await
            .expect("two of three are there");
    }
    nodes[0].reaches(1).await;
    let seen = nodes[0]
        .try_get(getting("notes", "key"))
        .await
        .expect("the get");
    assert_eq!(seen.values.len(), 10, "blind writes");
    let asked = proto::PutRequest {
        context: seen.context,
        ..putting("notes", "key", "last")
    };
    nodes[1].try_put(asked).await.expect("the put");
    harness.cluster.resume(2);
    harness.all_connected().await;
    assert_eq!(texts(&nodes[2].get("notes", "key").await), ["last"]);
    let record = converged(&nodes, "notes", "key").await;
    assert_eq!(record.siblings.len(), 1);
    harness.end().await;
}

#[tokio::test]
async fn writes_on_both_sides_of_a_cut_are_both_there_after_the_heal() {
    let (harness, nodes) = notes().await;
    cut_off_the_third(&harness, &nodes).await;
    for (node, value) in [(&nodes[0], "left"), (&nodes[2], "right")] {
        let asked = proto::PutRequest {
            w: Some(1),
            ..putting("notes", "key", value)
        };
        node.try_put(asked).await.expect("always writeable");
    }
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    assert_eq!(
        texts(&nodes[1].get("notes", "key").await),
        ["left", "right"]
    );
    let record = converged(&nodes, "notes", "key").await;
    assert_eq!(record.siblings.len(), 2);
    harness.end().await;
}

async fn cut_off_the_third(harness: &Harness, nodes: &[Node]) {
    harness.cluster.isolate(2);
    nodes[2].reaches(0).await;
    nodes[0].reaches(1).await;
    nodes[1].reaches(1).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_node_that_was_cut_off_during_an_upload_has_the_plugin_after_the_heal() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    cut_off_the_third(&harness, &nodes).await;
    let pushed = nodes[0]
        .push(crate::harness::plugin_bytes("shopping-cart.wasm"))
        .await;
    assert_eq!((pushed.nodes_ready, pushed.nodes_total), (2, 3));
    let plugin = pushed.plugin.expect("a description").digest;
    let properties = proto::Properties {
        resolver: Some(bound(&plugin)),
        merge_on_put: Some(false),
        ..proto::Properties::default()
    };
    let created = nodes[0].create("carts", properties).await;
    assert_eq!((created.nodes_reached, created.nodes_total), (2, 3));
    let ignorant = nodes[2]
        .try_get(getting("carts", "anna"))
        .await
        .unwrap_err();
    // Whether it had heard from the others before it was cut off is chance.
    let reason = error_info(&ignorant).0;
    assert!(
        ["NO_SUCH_BUCKET", "NO_NEWS"].contains(&reason.as_str()),
        "{reason}"
    );
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    until("the third node has fetched and compiled it", async || {
        let plugins = nodes[2].plugins().await;
        plugins.first().is_some_and(|plugin| plugin.is_ready)
    })
    .await;
    harness.all_agree().await;
    nodes[0].put("carts", "anna", BREAD).await;
    nodes[1].put("carts", "anna", EGGS).await;
    let found = nodes[2].get("carts", "anna").await;
    assert_eq!(texts(&found), [MERGED]);
    assert_eq!(resolved(&found.resolved).0, proto::Resolution::Merged);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn metadata_that_was_edited_on_both_sides_of_a_cut_converges() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    cut_off_the_third(&harness, &nodes).await;
    for (node, own, w) in [(&nodes[0], "left", 1), (&nodes[2], "right", 3)] {
        let properties = proto::Properties {
            w: Some(w),
            ..proto::Properties::default()
        };
        node.create(own, properties.clone()).await;
        node.create("both", properties).await;
    }
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    until("all nodes agree on the metadata", async || {
        let hash = nodes[0].status().await.metadata_hash;
        let others = [nodes[1].status().await, nodes[2].status().await];
        others.iter().all(|status| status.metadata_hash == hash)
    })
    .await;
    for bucket in ["left", "right", "both"] {
        let known = nodes[0].properties(bucket).await;
        assert!(known.is_some(), "{bucket}");
        assert_eq!(nodes[1].properties(bucket).await, known, "{bucket}");
        assert_eq!(nodes[2].properties(bucket).await, known, "{bucket}");
    }
    harness.end().await;
}
