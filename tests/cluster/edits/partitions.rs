//! Edits hold through partitions, between zones, and when the key moves.

use super::lists::{List, printed};
use super::losses::discarded;
use crate::harness::{Harness, converged, until};
use rejoin_server::config::StorageEngine;
use serde_json::json;

#[tokio::test]
async fn removed_milk_and_deleted_list_stay_away_after_a_partition() {
    let harness = Harness::of(2).await;
    edit_on_both_sides(&harness, "--n 2").await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn edits_hold_between_zones_with_local_quorums() {
    let harness = Harness::in_zones(2, 2, 0, &[]).await;
    edit_on_both_sides(&harness, "--replicas-per-zone 1 --quorum local").await;
    harness.end().await;
}

async fn edit_on_both_sides(harness: &Harness, replicas: &str) {
    let nodes = harness.nodes().await;
    let mut firsts = Vec::new();
    for bucket in ["lists", "gone"] {
        harness
            .edit(&format!(
                "bucket create {bucket} --edits {replicas} --r 1 --w 1 --changes 1d"
            ))
            .await;
        firsts.push(
            List::new(harness, 0, bucket)
                .create(json!({"milk": 1}))
                .await,
        );
        converged(&nodes, bucket, "k").await;
    }
    harness.cluster.isolate(1);
    for node in &nodes {
        node.reaches(0).await;
    }
    let [here, there] = [0, 1].map(|node| List::new(harness, node, "lists"));
    let mut read = here.save(&firsts[0], json!({})).await;
    for tea in 1..=3 {
        read = here.save(&read, json!({"tea": tea})).await;
    }
    there.save(&firsts[0], json!({"milk": 2, "jam": 1})).await;
    let gone = List::new(harness, 0, "gone");
    assert_eq!(
        gone.send("DELETE", &[("rejoin-context", &firsts[1].context)], "")
            .await
            .status,
        200
    );
    List::new(harness, 1, "gone")
        .save(&firsts[1], json!({"milk": 2}))
        .await;
    harness.cluster.rejoin(1);
    harness.all_connected().await;
    for bucket in ["lists", "gone"] {
        until("a read has repaired both replicas", async || {
            here.http
                .ask(&format!(
                    "GET /v1/buckets/{bucket}/keys/k?quorum=global&r=2"
                ))
                .await;
            nodes[0].record(bucket, "k").await.siblings.len() == 2
                && nodes[1].record(bucket, "k").await.siblings.len() == 2
        })
        .await;
    }

    let merged = json!({"tea": 3, "jam": 1});
    assert_eq!(here.get().await.value, merged);
    assert_eq!(there.get().await.value, merged);
    let followed = printed(harness, "export lists --follow --until-caught-up").await;
    assert!(
        followed.iter().any(|line| line["value"]
            .as_str()
            .is_some_and(|text| serde_json::from_str(text).ok() == Some(merged.clone()))),
        "{followed:?}"
    );
    assert!(printed(harness, "bucket conflicts lists").await.is_empty());
    let voided = [json!(["/milk", "2", "voided"])];
    assert_eq!(discarded(harness, "lists").await, voided);
    assert_eq!(discarded(harness, "gone").await, voided);
    here.save(&read, json!({"tea": 4})).await;
    assert_eq!(discarded(harness, "lists").await, voided);
    assert_eq!(
        printed(harness, "explain lists k").await[0]["removed"],
        json!([{"path": "/milk", "values": ["2"], "chosen": null}])
    );

    assert_eq!(gone.try_get().await.status, 404);
    assert_eq!(
        gone.http.ok("GET /v1/buckets/gone/keys", "").await["keys"],
        json!([])
    );
    until("the deleted list is not counted", async || {
        printed(harness, "bucket describe gone").await[0]["usage"]["keys"] == 0
    })
    .await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn stamps_move_to_a_new_member() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 1, 1).await;
    harness
        .run(0, "bucket create lists --edits --n 2 --r 1 --w 1")
        .await
        .unwrap();
    let list = List::new(&harness, 0, "lists");
    let first = list.create(json!({"milk": 1})).await;
    list.save(&first, json!({"tea": 1})).await;
    harness.restart(1).await;
    until("n2 joins", async || {
        let Ok(plan) = harness.run(0, "cluster join n2").await else {
            return false;
        };
        let number = plan[0]["plan"].to_string().replace('"', "");
        harness
            .run(0, &format!("cluster join n2 --commit {number}"))
            .await
            .is_ok()
    })
    .await;
    let node = harness.node(1).await;
    harness.node(0).await.settles_with(2).await;
    node.settles_with(2).await;
    harness.kill(0).await;
    node.reaches(0).await;
    let saved = List::new(&harness, 1, "lists")
        .save(&first, json!({"milk": 1, "jam": 1}))
        .await;
    assert_eq!(saved.value, json!({"tea": 1, "jam": 1}));
    harness.end().await;
}
