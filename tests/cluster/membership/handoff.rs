//! Killed primaries in a cluster with nodes to spare: others stand in, and hand over what they kept (Dynamo 4.6).

use crate::harness::{Harness, Node, converged, error_info, getting, putting, texts, until};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use tonic::Code;

const KEYS: usize = 12;

/// Five nodes with the bucket `notes`, three copies of each key.
async fn notes() -> (Harness, Vec<Node>) {
    // Only hints repair, and no fallback is asked for a node that is merely slow: a get could miss such a write.
    let settings = [
        ("REJOIN_ANTI_ENTROPY_INTERVAL", "0"),
        ("REJOIN_FALLBACK_AFTER", "8s"),
    ];
    let harness = Harness::with_settings(StorageEngine::Sled, 5, 0, &settings).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    (harness, nodes)
}

/// The places of the nodes of a key in the order in which they are asked.
async fn places(harness: &Harness, node: &Node, key: &str) -> Vec<usize> {
    let list = node.preference("notes", key).await.nodes;
    let place = |name: &String| harness.cluster.names().position(|known| known == name);
    list.iter()
        .map(|name| place(name).expect("a node"))
        .collect()
}

/// Waits until the kills are noticed: a put that is forwarded to a dead node has an unknown outcome.
async fn reach_only_each_other(living: &[&Node]) {
    for node in living {
        node.reaches(living.len() - 1).await;
    }
}

/// Puts and gets every key at this W and R = 2, through one living node after the other.
async fn serve_all(living: &[&Node], value: &str, w: u32) {
    for number in 0..KEYS {
        let key = format!("key-{number}");
        let put = proto::PutRequest {
            w: Some(w),
            ..putting("notes", &key, value)
        };
        let stored = living[number % living.len()].try_put(put).await;
        let stored = stored.unwrap_or_else(|status| panic!("{key}: {status}"));
        assert!(stored.replicas_answered >= w, "{key}: {stored:?}");
        let reader = living[(number + 1) % living.len()];
        let found = reader.try_get(getting("notes", &key)).await;
        let found = found.unwrap_or_else(|status| panic!("{key}: {status}"));
        assert!(
            texts(&found).contains(&value.to_owned()),
            "{key}: {found:?}"
        );
    }
}

/// Waits, asking for no key, until nobody keeps anything for anybody.
async fn all_handed_over(nodes: &[Node]) {
    until("no hint is left", async || {
        let mut left = 0;
        for node in nodes {
            left += node.counter("hints_pending").await;
        }
        left == 0
    })
    .await;
}

/// Waits until the three primaries of every key hold the same. A put may leave its hint after its reply.
async fn check_primaries(harness: &Harness, nodes: &[Node]) {
    for number in 0..KEYS {
        let key = format!("key-{number}");
        let places = places(harness, &nodes[0], &key).await;
        let primaries: Vec<Node> = places[..3].iter().map(|at| nodes[*at].clone()).collect();
        converged(&primaries, "notes", &key).await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn with_one_of_five_nodes_killed_all_goes_on_and_it_gets_what_it_missed_without_traffic() {
    let (mut harness, nodes) = notes().await;
    harness.kill(4).await;
    let living: Vec<&Node> = nodes[..4].iter().collect();
    reach_only_each_other(&living).await;
    serve_all(&living, "one", 2).await;
    serve_all(&living, "two", 2).await;
    harness.restart(4).await;
    let nodes = harness.nodes().await;
    all_handed_over(&nodes).await;
    check_primaries(&harness, &nodes).await;
    until("it got something that it had missed", async || {
        let mut delivered = 0;
        for node in &nodes {
            delivered += node.counter("hints_delivered").await;
        }
        delivered > 0
    })
    .await;
    harness.end().await;
}

#[tokio::test]
async fn with_two_primaries_killed_a_quorum_goes_on_and_one_of_primaries_is_refused() {
    let (mut harness, nodes) = notes().await;
    let places = places(&harness, &nodes[0], "key-0").await;
    harness.kill(places[1]).await;
    harness.kill(places[2]).await;
    let alive = [places[0], places[3], places[4]];
    let living: Vec<&Node> = alive.iter().map(|place| &nodes[*place]).collect();
    reach_only_each_other(&living).await;
    serve_all(&living, "sloppy", 2).await;

    let strict = proto::PutRequest {
        pw: Some(2),
        ..putting("notes", "key-0", "strict")
    };
    until("a strict put is refused before it is stored", async || {
        let refused = living[0].try_put(strict.clone()).await.unwrap_err();
        refused.code() == Code::Unavailable && error_info(&refused).1["outcome"] == "not-stored"
    })
    .await;
    let strict = proto::GetRequest {
        pr: Some(2),
        ..getting("notes", "key-0")
    };
    let refused = living[1].try_get(strict).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    assert_eq!(error_info(&refused).0, "TOO_FEW_PRIMARIES");

    harness.restart(places[1]).await;
    harness.restart(places[2]).await;
    let nodes = harness.nodes().await;
    all_handed_over(&nodes).await;
    check_primaries(&harness, &nodes).await;
    harness.end().await;
}

#[tokio::test]
async fn hints_survive_the_kill_of_their_holders() {
    let (mut harness, nodes) = notes().await;
    harness.kill(0).await;
    let living: Vec<&Node> = nodes[1..].iter().collect();
    reach_only_each_other(&living).await;
    // The third copy of a put at W = 2 may be on no disk yet when all are killed.
    serve_all(&living, "value", 3).await;
    let mut kept = 0;
    until("something is kept for the killed node", async || {
        kept = 0;
        for node in &living {
            kept += node.counter("hints_pending").await;
        }
        kept > 0
    })
    .await;
    for place in 1..5 {
        harness.kill(place).await;
    }
    for place in 0..5 {
        harness.restart(place).await;
    }
    let nodes = harness.nodes().await;
    all_handed_over(&nodes).await;
    check_primaries(&harness, &nodes).await;
    harness.end().await;
}
