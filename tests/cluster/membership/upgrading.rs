//! The protocol between nodes: what a cluster assumes of a member that it has not heard from, and which versions it refuses.
//!
//! `tests/upgrade` runs the binaries of other releases.

use crate::harness::{Harness, error_info, getting, putting, texts, until};
use crate::support::http_client::Http;
use futures_util::future::join_all;
use rejoin_core::metadata::facts::{PROTOCOL_MAX, PROTOCOL_MIN};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

#[tokio::test]
async fn two_of_three_founders_keep_every_guarantee_before_the_third_has_started() {
    let mut harness = Harness::stored_in(StorageEngine::Sled, 3).await;
    for place in 0..3 {
        harness.wipe(place).await;
    }
    for place in 0..2 {
        harness.restart(place).await;
    }
    let node = harness.node(0).await;
    node.reaches(1).await;
    harness.node(1).await.reaches(1).await;
    node.create("notes", proto::Properties::default()).await;

    let repeated = proto::PutRequest {
        request_id: "once".into(),
        ..putting("notes", "repeated", "value")
    };
    let first = node.try_put(repeated.clone()).await.expect("the put");
    let second = node.try_put(repeated).await.expect("its repeat");
    assert_eq!((first.replayed, second.replayed), (false, true));
    assert_eq!(second.dot, first.dot);

    for key in (0..20).map(|number| format!("seat-{number}")) {
        let claims = ["a", "b", "c", "d", "e", "f"].map(|name| {
            node.try_put(proto::PutRequest {
                condition: proto::Condition::IfAbsent.into(),
                ..putting("notes", &key, name)
            })
        });
        let outcomes = join_all(claims).await;
        let refusals = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
        let reasons = Vec::from_iter(refusals.map(|status| error_info(status).0));
        assert_eq!(reasons, ["CONDITION_FAILED"; 5], "{key}");
        let found = node.try_get(getting("notes", &key)).await;
        assert_eq!(texts(&found.expect("two replicas")).len(), 1, "{key}");
    }

    let created = harness.run(0, "bucket create carts --edits").await;
    created.expect("a bucket that merges edits");
    let http = Http::at(harness.cluster.url(0));
    for (body, status) in [(r#"{"to": {}}"#, 200), (r#"{"from": {}, "to": {}}"#, 422)] {
        let id = [("idempotency-key", "1")];
        let reply = http.send("PATCH /v1/buckets/carts/keys/k", &id, body).await;
        assert_eq!(reply.status, status, "{reply:?}");
    }
    assert_eq!(node.members().await.cluster_version, PROTOCOL_MIN);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn protocol_max_from_a_saved_configuration_is_refused_with_the_fix() {
    let mut harness = Harness::of(1).await;
    harness.kill(0).await;
    harness.configure(0, |config| {
        config.insert("protocol_max".into(), (PROTOCOL_MIN - 1).into());
    });
    harness.cluster.start_node(0).await.expect_err("too low");
    let line = harness.logs(0, "`protocol_max` is 9").await;
    assert!(line.contains("delete that line"), "{line}");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn receipts_cover_from_once_the_last_node_is_upgraded_and_older_ones_still_count() {
    let mut harness = Harness::of(2).await;
    let restart_with = async |harness: &mut Harness, version: u32| {
        harness.cluster.stop_node(1).await.expect("it stops");
        harness.configure(1, |config| {
            config.insert("protocol_max".into(), version.into());
        });
        harness.restart(1).await;
        let node = harness.node(0).await;
        until("the cluster has that version", async || {
            node.members().await.cluster_version == version
        })
        .await;
        harness.all_agree().await;
        until("both nodes answer", async || {
            node.try_get(getting("lists", "old")).await.is_ok()
        })
        .await;
    };
    harness.edit("bucket create lists --edits --n 2").await;
    let http = Http::at(harness.cluster.url(0));
    let save = async |key: &str, body: &'static str| {
        let line = format!("PATCH /v1/buckets/lists/keys/{key}");
        http.send(&line, &[("idempotency-key", "1")], body).await
    };
    let [first, other] = [r#"{"to": {}}"#, r#"{"from": {}, "to": {}}"#];

    restart_with(&mut harness, PROTOCOL_MIN).await;
    assert_eq!(save("old", first).await.status, 200);
    restart_with(&mut harness, PROTOCOL_MAX).await;
    // Only the hash of the previous release takes these two for the same.
    for body in [first, other] {
        assert_eq!(
            save("old", body).await.header("idempotent-replayed"),
            "true"
        );
    }
    assert_eq!(save("new", first).await.status, 200);
    save("new", other)
        .await
        .is_problem(422, "REQUEST_ID_REUSED");
    harness.end().await;
}
