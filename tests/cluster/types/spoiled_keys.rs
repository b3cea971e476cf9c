//! Writes that must not spoil a key: altered states and contexts, oversized states, respelt retries, offers of another kind, and steady use.

use crate::harness::{Harness, putting, texts};
use crate::plugins::scripts::PATIENT;
use crate::types::typed_answers::{Key, cluster};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{ActorSource, Incarnation};
use rejoin_core::names::{self, BucketName};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;

#[tokio::test]
async fn operations_count_after_an_altered_state_and_an_unaltered_one_costs_nothing() {
    let harness = cluster(2, &["posts --type lww-map"]).await;
    let key = Key::at(&harness, 0, "posts");
    let like = async || {
        key.apply("", "", json!({"increment": {"likes": 1}}))
            .await
            .json()["likes"]
            .clone()
    };
    let raw = async || key.send("GET", "raw=true", &[], "").await.body;
    for likes in 1..=3 {
        assert_eq!(like().await, likes);
    }
    let state = raw().await;
    assert_eq!(key.send("PUT", "", &[], state.clone()).await.status, 200);
    assert_eq!(like().await, 4);
    let mut altered = raw().await.to_vec();
    assert_eq!(
        altered.len(),
        state.len(),
        "the state has no further writer"
    );

    // The head, the number of writers, the length of the first one's name, that name, and a counter of two bytes.
    let counter = 5 + usize::from(altered[4]);
    assert_eq!(altered[counter + 1], 2, "{altered:?}");
    altered[counter + 1] = 127;
    assert_eq!(key.send("PUT", "", &[], altered).await.status, 200);
    for likes in 5..=13 {
        assert_eq!(like().await, likes);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn puts_cannot_fill_a_key_beyond_repair() {
    let harness = cluster(1, &["big --type set"]).await;
    let key = Key::at(&harness, 0, "big");
    for number in 0..4 {
        let other = Key::named(&harness, 0, "big", &number.to_string());
        let members = Vec::from_iter((0..450).map(|member| format!("{number}{member:-<2000}")));
        other.apply("", "", json!({"add": members})).await;
        let state = other.send("GET", "raw=true", &[], "").await.body;
        let reply = key.send("PUT", "", &[], state).await;
        if number < 2 {
            assert_eq!(reply.status, 200, "{reply:?}");
        } else {
            reply.is_problem(409, "KEY_FULL");
        }
    }
    assert_eq!(key.get().await.json().as_array().map(Vec::len), Some(900));
    assert_eq!(
        key.apply("", "", json!({"clear": true})).await.json(),
        json!([])
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn late_retries_count_once_in_any_spelling() {
    let mut harness = Harness::stored_in(StorageEngine::Sled, 1).await;
    harness
        .edit(&format!(
            "bucket create hits --n 1 --type counter --exact {PATIENT}"
        ))
        .await;
    let [compact, spaced, odd] = [
        r#"{"increment":50}"#,
        r#"{"increment": 50}"#,
        "{ \"\\u0069ncrement\":\n50 }",
    ];
    for (attempts, count) in [
        (&[("a", compact), ("b", spaced)][..], 100),
        (&[("a", spaced), ("b", spaced), ("c", odd)], 150),
        (&[("a", odd), ("c", compact)], 150),
    ] {
        harness.kill(0).await;
        harness.restart(0).await;
        let key = Key::at(&harness, 0, "hits");
        for (id, operation) in attempts {
            let reply = key
                .send("PATCH", "", &[("idempotency-key", id)], *operation)
                .await;
            assert_eq!(reply.status, 200, "{reply:?}");
        }
        for other in 0..40 {
            key.add("", &format!("{count}-{other}"), 0).await; // These displace the receipts.
        }
        assert_eq!(key.get().await.json(), count);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn context_does_not_grow_with_deletes_and_mixed_offers_are_refused() {
    let harness = cluster(2, &["hits --type counter", "best --type max"]).await;
    let key = Key::at(&harness, 0, "hits");
    for _ in 0..100 {
        let reply = key.add("", "", 1).await;
        assert_eq!(reply.json(), 1);
        assert!(reply.header("rejoin-context").len() < 100, "{reply:?}");
        key.send("DELETE", "", &[], "").await;
    }
    for place in 0..2 {
        let offer = async |offer: &str| {
            let line = format!("apply best k{place} {{\"offer\":{offer}}}");
            harness.run(place, &line).await
        };
        offer("7").await.unwrap();
        let refusal = offer("\"9\"").await.unwrap_err();
        assert!(refusal.contains("the key has a number"), "{refusal}");
        assert_eq!(offer("10").await.unwrap()[0]["changed"], true);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn invented_actors_stay_out_of_the_clock() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create locks").await;
    let node = harness.node(0).await;
    let key = names::Key::new(BucketName::new("locks").unwrap(), "k".into()).unwrap();
    let mut context = Context::decode(node.put("locks", "k", "old").await.context, &key).unwrap();
    let mut invented = ActorSource::new(Incarnation(1));
    context.join(&Context::from_clock(
        (0..500).map(|_| (invented.fresh(), 1)),
    ));
    let put = proto::PutRequest {
        context: context.encode(&key),
        ..putting("locks", "k", "new")
    };
    node.try_put(put).await.unwrap();
    let read = node.get("locks", "k").await;
    assert_eq!(texts(&read), ["new"]);
    assert!(read.context.len() < 100);
    harness.end().await;
}
