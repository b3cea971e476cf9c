//! What a read-modify-write keeps of the value that it replaces.

use crate::harness::{Harness, Node, getting, putting};
use rejoin_client::{Client, Error, Value};
use rejoin_core::limits::TTL_MS_MAX;
use rejoin_wire::proto::v1 as proto;

const HOUR_MS: u64 = 3_600_000;

/// A cluster with the bucket `notes`, whose values live for an hour by default.
async fn notes() -> (Harness, Node) {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        ttl_ms: Some(HOUR_MS),
        w: Some(3),
        ..proto::Properties::default()
    };
    node.create("notes", properties).await;
    harness.all_agree().await;
    (harness, node)
}

async fn put(node: &Node, key: &str, ttl_ms: u64) {
    let request = proto::PutRequest {
        content_type: "text/plain".to_owned(),
        metadata: [("author".to_owned(), "anna".to_owned())].into(),
        ttl_ms: Some(ttl_ms),
        ..putting("notes", key, &ttl_ms.to_string())
    };
    node.try_put(request).await.expect("the put");
}

#[tokio::test]
async fn an_update_keeps_expiry_content_type_and_metadata() {
    let (harness, node) = notes().await;
    let client = Client::connect([harness.cluster.url(0)]).await;
    let bucket = client.expect("a client").bucket("notes");
    let change = |_: &[Value]| Ok::<_, Error>("changed");
    for (key, ttls_ms) in [
        ("expiring", vec![5 * HOUR_MS]),
        ("lasting", vec![0]),
        ("siblings", vec![2 * HOUR_MS, 9 * HOUR_MS, 3 * HOUR_MS]),
        ("one-lasting-sibling", vec![2 * HOUR_MS, 0]),
    ] {
        for ttl_ms in ttls_ms {
            put(&node, key, ttl_ms).await;
        }
        let before = node.get("notes", key).await.values;
        let expiries = before.iter().map(|value| value.expires_at_ms);
        let last = expiries.max_by_key(|at_ms| at_ms.unwrap_or(u64::MAX));
        bucket.update(key, change).await.expect("the update");
        let after = node.get("notes", key).await.values.remove(0);
        assert_eq!(after.value, "changed");
        assert_eq!(Some(after.expires_at_ms), last, "{key}");
        assert_eq!(after.content_type, "text/plain");
        assert_eq!(after.metadata, before[0].metadata);
    }
    bucket.update("new", change).await.expect("the update");
    let new = node.get("notes", "new").await.values.remove(0);
    assert_eq!(new.expires_at_ms, Some(new.written_at_ms + HOUR_MS));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_absolute_expiry_overrides_the_time_to_live_and_is_bounded() {
    let (harness, node) = notes().await;
    let single = proto::Properties {
        n: Some(1),
        ..proto::Properties::default()
    };
    node.create("single", single).await;
    harness.all_agree().await;
    // With one replica, two of the three nodes forward the put.
    for node in harness.nodes().await {
        let request = proto::PutRequest {
            // What a client sends whose clock is far ahead.
            ttl_ms: Some(1),
            expires_at_ms: Some(u64::MAX),
            ..putting("single", "k", "value")
        };
        node.try_put(request).await.expect("the put");
    }
    let found = node.try_get(getting("single", "k")).await;
    let values = found.expect("the get").values;
    assert!(!values.is_empty());
    for value in values {
        assert_eq!(value.expires_at_ms, Some(value.written_at_ms + TTL_MS_MAX));
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn resolving_a_conflict_in_the_inbox_keeps_the_expiry() {
    let (harness, node) = notes().await;
    harness.edit("plugin push plugins/bin/max.wasm").await;
    put(&node, "k", 2 * HOUR_MS).await;
    put(&node, "k", 9 * HOUR_MS).await;
    let before = node.get("notes", "k").await.values;
    let resolved = harness.run(0, "inbox resolve notes k --plugin max").await;
    resolved.expect("it is resolved");
    let after = node.get("notes", "k").await.values.remove(0);
    let last = before.iter().filter_map(|value| value.expires_at_ms).max();
    assert_eq!(after.expires_at_ms, last);
    assert_eq!(after.content_type, "text/plain");
    assert_eq!(after.metadata, before[0].metadata);
    harness.end().await;
}
