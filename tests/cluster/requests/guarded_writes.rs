//! Guarded writes while a link is down, and request ids that come back late (`docs/conditions.md`).

use crate::harness::{Harness, Node, converged, error_info, getting, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push};
use crate::types::typed_answers::Key;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::time::UNIX_EPOCH;
use tonic::Status;

/// Enough for each node to be the first primary of some.
const KEYS: usize = 12;
pub const NEVER_BELOW_ZERO: &str = r#"export const validates = "stored";
export function validate(next) {
  if (next < 0) throw new Error("sold out");
}"#;

/// The nodes of a cluster in which the first two no longer reach each other.
async fn with_one_link_down(harness: &Harness) -> Vec<Node> {
    harness.all_agree().await;
    let nodes = harness.nodes().await;
    harness.cluster.links().cut(0, 1);
    tokio::join!(nodes[0].reaches(1), nodes[1].reaches(1));
    nodes
}

/// Repeats a write that has a request id until it succeeds or is refused for the given reason.
async fn succeeds<T>(refusal: &str, write: impl AsyncFn() -> Result<T, Status>) -> bool {
    let mut outcome = None;
    until("the write has a definite outcome", async || {
        outcome = match write().await {
            Ok(_) => Some(true),
            Err(status) => (error_info(&status).0 == refusal).then_some(false),
        };
        outcome.is_some()
    })
    .await;
    outcome == Some(true)
}

async fn add(node: &Node, key: &str, amount: i32, id: &str) -> bool {
    let request = proto::ApplyRequest {
        bucket: "stock".to_owned(),
        key: key.to_owned().into(),
        operation: format!(r#"{{"increment":{amount}}}"#).into(),
        request_id: id.to_owned().into(),
        ..proto::ApplyRequest::default()
    };
    let connection = &node.connection;
    succeeds("REFUSED_BY_VALIDATOR", async || {
        let request = connection.request(request.clone());
        connection.kv().apply(request).await
    })
    .await
}

/// What the node that reaches both others reads from all three.
async fn read(nodes: &[Node], bucket: &str, key: &str) -> Vec<String> {
    let request = proto::GetRequest {
        r: Some(3),
        ..getting(bucket, key)
    };
    texts(&nodes[2].try_get(request).await.expect("the get"))
}

#[tokio::test]
async fn with_one_link_down_a_lease_has_one_holder() {
    let harness = Harness::of(3).await;
    harness.edit("bucket create leases").await;
    let nodes = with_one_link_down(&harness).await;
    for number in 0..KEYS {
        let key = format!("lease-{number}");
        let take = async |node: &Node, holder: &str| {
            let request = proto::PutRequest {
                condition: proto::Condition::IfAbsent.into(),
                request_id: holder.to_owned().into(),
                ..putting("leases", &key, holder)
            };
            succeeds("CONDITION_FAILED", async || {
                node.try_put(request.clone()).await
            })
            .await
        };
        let holder = match tokio::join!(take(&nodes[0], "a"), take(&nodes[1], "b")) {
            (true, false) => "a",
            (false, true) => "b",
            both => panic!("{key}: {both:?}"),
        };
        assert_eq!(read(&nodes, "leases", &key).await, [holder]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn with_one_link_down_the_last_item_is_sold_once() {
    let harness = Harness::of(3).await;
    push(&harness, "stock.js", NEVER_BELOW_ZERO).await;
    let validated = "--validator stock --validator-limit wall=2s";
    let create = format!("bucket create stock --type counter {PATIENT} {validated}");
    harness.edit(&create).await;
    let nodes = with_one_link_down(&harness).await;
    for number in 0..KEYS {
        let key = format!("item-{number}");
        assert!(add(&nodes[2], &key, 1, "auto:delivery").await);
        // Ids of this kind leave it to the validator to guard the writes.
        let (first, second) = tokio::join!(
            add(&nodes[0], &key, -1, "auto:a"),
            add(&nodes[1], &key, -1, "auto:b")
        );
        assert_ne!(first, second, "{key}");
        assert_eq!(read(&nodes, "stock", &key).await, ["0"]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn with_one_link_down_a_repeated_increment_counts_once() {
    let harness = Harness::of(3).await;
    let create = format!("bucket create stock --type counter {PATIENT}");
    harness.edit(&create).await;
    let nodes = with_one_link_down(&harness).await;
    for number in 0..KEYS {
        let key = format!("item-{number}");
        let (first, second) = tokio::join!(
            add(&nodes[0], &key, 5, "delivery"),
            add(&nodes[1], &key, 5, "delivery")
        );
        assert!(first && second, "{key}");
        assert_eq!(read(&nodes, "stock", &key).await, ["5"]);
    }
    harness.end().await;
}

async fn restart_all(harness: &mut Harness) {
    for place in 0..3 {
        harness.kill(place).await;
    }
    for place in 0..3 {
        harness.restart(place).await;
    }
    harness.all_connected().await;
}

#[tokio::test]
async fn increment_counts_once_after_many_others_and_a_restart_and_no_reader_sees_its_receipt() {
    let mut harness = Harness::of(3).await;
    let create = format!("bucket create stock --type counter {PATIENT}");
    harness.edit(&create).await;
    let nodes = harness.nodes().await;
    for number in 0..=40 {
        assert!(add(&nodes[0], "tea", 1, &format!("order-{number}")).await);
    }
    restart_all(&mut harness).await;
    let nodes = harness.nodes().await;
    assert!(add(&nodes[1], "tea", 1, "order-0").await);
    assert_eq!(read(&nodes, "stock", "tea").await, ["41"]);

    for line in [
        "keys stock",
        "scan stock --limit 2",
        "scan stock --limit 2 --reverse",
    ] {
        let printed = json!(harness.run(0, line).await.expect(line)).to_string();
        assert!(
            printed.contains("tea") && !printed.contains("receipt"),
            "{line}: {printed}"
        );
    }
    harness.end().await;
}

#[tokio::test]
async fn repeat_with_an_automatic_id_counts_once_or_fails() {
    let mut harness = Harness::of(3).await;
    let create = format!("bucket create stock --type counter {PATIENT}");
    harness.edit(&create).await;
    let now_ms = UNIX_EPOCH.elapsed().expect("after 1970").as_millis();
    let apply = async |harness: &Harness, name: &str| {
        let line =
            format!(r#"apply stock tea {{"increment":1}} --request-id auto:{now_ms}:{name}"#);
        harness.run(1, &line).await
    };
    // Its first attempt never arrived.
    apply(&harness, "first").await.expect("it is applied");
    let again = apply(&harness, "first").await.expect("it is found");
    assert_eq!(again[0]["replayed"], true);
    let nodes = harness.nodes().await;
    for number in 0..40 {
        assert!(add(&nodes[0], "tea", 1, &format!("auto:{number}")).await);
    }
    restart_all(&mut harness).await;
    until("the repeat is refused", async || {
        let error = apply(&harness, "first")
            .await
            .expect_err("it would count twice");
        error.contains("REQUEST_ID_FORGOTTEN")
    })
    .await;
    assert_eq!(read(&harness.nodes().await, "stock", "tea").await, ["41"]);

    // A key that has been deleted in the last hour may have left no trace.
    let absent = Key::at(&harness, 0, "stock");
    for (age_ms, status) in [(3_600_000, 409), (0, 200)] {
        let made_ms = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() - age_ms;
        let id = format!("auto:{made_ms}:late");
        let headers = [("idempotency-key", id.as_str())];
        let answer = absent
            .send("PATCH", "", &headers, r#"{"increment":5}"#)
            .await;
        assert_eq!(answer.status, status, "{age_ms}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn save_that_comes_again_a_day_later_revives_no_removed_field() {
    let mut harness = Harness::of(3).await;
    harness.edit("bucket create lists --edits").await;
    let save = async |harness: &Harness, context: &str, id: &str, operation| {
        let headers = [("rejoin-context", context), ("idempotency-key", id)];
        let list = Key::at(harness, 0, "lists");
        list.send("PATCH", "", &headers, format!("{operation}"))
            .await
    };
    let list = Key::at(&harness, 0, "lists");
    let first = list.apply("", "", json!({ "to": { "title": "t" } })).await;
    let with_milk = json!({ "title": "t", "milk": 1 });
    let addition = json!({ "from": first.json(), "to": with_milk });
    let context = first.header("rejoin-context");
    let added = save(&harness, context, "phone-1", addition.clone()).await;
    assert_eq!(added.json(), with_milk);

    for place in 0..3 {
        harness.configure(place, |config| {
            drop(config.insert("clock_offset".into(), "24h".into()))
        });
    }
    restart_all(&mut harness).await;
    let removal = json!({ "from": with_milk, "to": first.json() });
    save(&harness, added.header("rejoin-context"), "auto:1", removal).await;
    let repeated = save(&harness, context, "phone-1", addition).await;
    assert_eq!(repeated.json(), first.json());
    harness.end().await;
}

#[tokio::test]
async fn logout_holds_although_the_session_is_touched_across_a_partition() {
    let harness = Harness::of(3).await;
    let create = format!("bucket create sessions --type counter {PATIENT}");
    harness.edit(&create).await;
    let [near, far] = [0, 2].map(|place| Key::at(&harness, place, "sessions"));
    near.add("w=3", "", 100).await;
    let nodes = harness.nodes().await;
    harness.cluster.isolate(2);
    tokio::join!(
        nodes[0].reaches(1),
        nodes[1].reaches(1),
        nodes[2].reaches(0)
    );
    assert_eq!(near.send("DELETE", "", &[], "").await.status, 200);
    assert_eq!(far.add("w=1", "", 1).await.json(), 101);
    harness.cluster.rejoin(2);
    harness.all_connected().await;

    assert!(read(&nodes, "sessions", "k").await.is_empty());
    converged(&nodes, "sessions", "k").await;
    let listed = json!(harness.run(2, "keys sessions").await.expect("a listing"));
    assert!(!listed.to_string().contains(r#""k""#), "{listed}");
    assert_eq!(far.add("", "", 7).await.json(), 7);
    harness.end().await;
}
