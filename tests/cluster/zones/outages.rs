//! Zones that are cut off or lose their disks, and a coordinator that is frozen.

use super::zoned::{
    LOCAL, NODES, assert_keys, cut, heal, keys, primaries, put_keys, read, replicated,
};
use crate::harness::{Harness, putting, until};
use crate::node::metrics::sample;
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use std::time::Duration;

const QUICK_REPAIR: (&str, &str) = ("REJOIN_ANTI_ENTROPY_INTERVAL", "1s");
const LAG: &str = r#"rejoin_zone_lag_seconds{zone="z2"}"#;

#[tokio::test]
#[ignore = "long"]
async fn merges_operations_deletes_and_an_activation_converge_after_a_cut() {
    let harness = Harness::in_zones(2, 5, 0, &[]).await;
    for bucket in ["highest --resolver max", "likes --type counter", "notes"] {
        harness
            .edit(&format!("bucket create {bucket} {LOCAL}"))
            .await;
    }
    harness.run(0, "put notes gone 1").await.expect("the put");
    replicated(&harness, "notes", "gone").await;
    let nodes = harness.nodes().await;
    for node in &nodes {
        until("its plugins are ready", async || {
            node.plugins().await.iter().all(|plugin| plugin.is_ready)
        })
        .await;
    }

    cut(&harness, "z2");
    for (place, line) in [
        (0, "put highest k 7"),
        (1, "put highest k 20"),
        (0, r#"apply likes k {"increment":2}"#),
        (1, r#"apply likes k {"increment":3}"#),
        (3, r#"apply likes k {"increment":4}"#),
        (0, "put notes k 5"),
        (1, "put notes k 6"),
        (1, "delete notes gone"),
        (0, "plugin activate notes max --without n2 --without n4"),
    ] {
        harness.run(place, line).await.expect(line);
    }
    assert_eq!(read(&nodes[0], "likes", "k").await, ["2"]);
    assert_eq!(read(&nodes[1], "likes", "k").await, ["7"]);

    heal(&harness, "z2");
    harness.all_agree().await;
    assert!(replicated(&harness, "notes", "gone").await.siblings[0].tombstone);
    for (bucket, merged) in [("highest", "20"), ("likes", "9"), ("notes", "6")] {
        replicated(&harness, bucket, "k").await;
        for node in &nodes {
            assert_eq!(read(node, bucket, "k").await, [merged], "{bucket}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_cut_that_outlasts_the_hints_shows_as_lag_and_loses_nothing() {
    let harness = Harness::in_zones(2, 4, 0, &[("REJOIN_HINTS_MAX", "4"), QUICK_REPAIR]).await;
    harness.edit(&format!("bucket create b {LOCAL}")).await;
    let node = harness.node(0).await;
    cut(&harness, "z2");
    put_keys(&node, "b").await;
    until("hints are dropped, and the lag grows", async || {
        node.counter("hints_dropped").await > 0 && sample(&harness, 0, LAG).await > 0.0
    })
    .await;
    let top = harness
        .run(0, "top --once --interval 200ms")
        .await
        .expect("it runs");
    let behind = &top[0]["zones"][1];
    assert_eq!(behind["zone"], "z2");
    assert!(behind["lag_seconds"].as_f64() > Some(0.0), "{behind}");
    assert!(matches!(behind["hints"].as_u64(), Some(1..=8)), "{behind}");

    heal(&harness, "z2");
    for key in keys() {
        replicated(&harness, "b", &key).await;
    }
    assert_keys(&harness.node(1).await, "b").await;
    until("the lag is gone", async || {
        sample(&harness, 0, LAG).await == 0.0
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn writes_that_two_zones_acknowledged_survive_the_loss_of_their_own_zone() {
    let mut harness = Harness::in_zones(3, NODES, 0, &[QUICK_REPAIR]).await;
    harness
        .edit(&format!("bucket create b {LOCAL} --write-zones 2"))
        .await;
    cut(&harness, "z3");
    put_keys(&harness.node(0).await, "b").await;
    let lost = harness.cluster.places_in("z1");
    for place in &lost {
        harness.kill(*place).await;
        std::fs::remove_dir_all(harness.cluster.folder(*place)).expect("it is wiped");
    }
    heal(&harness, "z3");
    assert_keys(&harness.node(1).await, "b").await;
    for place in lost {
        harness.restart(place).await;
    }
    harness.all_connected().await;
    harness.all_agree().await;
    for key in keys() {
        replicated(&harness, "b", &key).await;
    }
    assert_keys(&harness.node(0).await, "b").await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_passes_over_a_frozen_coordinator_and_makes_one_version() {
    let harness = Harness::of(4).await;
    harness.edit("bucket create b").await;
    let owners = primaries(&harness, "b", "k").await;
    let outsider = (0..4)
        .find(|place| !owners.contains(place))
        .expect("a fourth node");
    let node = harness.node(outsider).await;
    // Whichever primary the put prefers, at most the last one answers.
    for place in &owners[..2] {
        harness.pause(*place).await;
    }
    tokio::time::sleep(2 * Duration::from_millis(SIGN_OF_LIFE_MS)).await;
    let put = node.try_put(putting("b", "k", "v")).await;
    for place in &owners[..2] {
        harness.cluster.resume(*place);
    }
    let dot = put.expect("its outcome is known").dot;
    let stored = replicated(&harness, "b", "k").await.siblings;
    assert_eq!(
        Vec::from_iter(stored.into_iter().map(|version| version.dot)),
        [dot]
    );
    harness.end().await;
}
