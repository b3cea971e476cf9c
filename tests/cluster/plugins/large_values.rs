//! Plugins on large values in a cluster: default limits grow once all nodes are new, and small keys are never affected.

use crate::harness::{Harness, Node, bound, most_time, resolved, until};
use crate::support::written_plugins::{KEEP, resolver_with};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

/// 30 KB, on which `burner` needs some 90 million units of fuel.
const LARGE_BYTES: usize = 30_000;

/// Uploads a resolver that burns 3,000 units of fuel for each byte of a first sibling that begins with `!`, and then says `help me`.
async fn burner(node: &Node) -> String {
    let body = format!(
        "(if (i32.eq (i32.load8_u (i32.load (local.get $siblings))) (i32.const 33))
           (then (global.set $left (i32.mul (i32.load offset=4 (local.get $siblings)) (i32.const 500)))))
         (if (i32.gt_u (global.get $left) (i32.const 10000000))
           (then (loop $burn
             (global.set $left (i32.sub (global.get $left) (i32.const 1)))
             (br_if $burn (global.get $left))))) {KEEP}"
    );
    let counter = "(global $left (mut i32) (i32.const 0))";
    let pushed = node.push(resolver_with("burner", &body, counter)).await;
    pushed.plugin.expect("a description").digest
}

/// A bucket with a key `large` and a key `small`, each with two siblings.
async fn fill(harness: &Harness, bucket: &str, resolver: proto::Binding) {
    let node = harness.node(0).await;
    let properties = proto::Properties {
        resolver: Some(resolver),
        resolver_limits: most_time(),
        merge_on_put: Some(false),
        ..proto::Properties::default()
    };
    node.create(bucket, properties).await;
    harness.all_agree().await;
    for (key, first) in [
        ("large", "!".repeat(LARGE_BYTES)),
        ("small", "a".to_owned()),
    ] {
        node.put_siblings(bucket, key, &[first, "z".to_owned()])
            .await;
    }
}

/// The start of the reason why a get shows siblings. Asks again if a busy machine ran out of time.
async fn reason(node: &Node, bucket: &str, key: &str) -> String {
    let mut reason = String::new();
    until("the resolver answers in time", async || {
        reason = resolved(&node.get(bucket, key).await.resolved).1;
        !reason.starts_with("R003") && !reason.starts_with("R006")
    })
    .await;
    reason.chars().take(4).collect()
}

/// The same, but also waits for the end of the rest that several timeouts in a row impose on a key.
async fn reason_after_rest(node: &Node, bucket: &str, key: &str) -> String {
    let mut found = String::new();
    until("the key does not rest", async || {
        found = reason(node, bucket, key).await;
        found != "R010"
    })
    .await;
    found
}

#[tokio::test]
async fn default_fuel_grows_with_the_input_and_chosen_fuel_does_not() {
    let settings = [("REJOIN_AUDIT_ONE_IN", "1")];
    let harness = Harness::with_settings(StorageEngine::Sled, 3, 0, &settings).await;
    let node = harness.node(0).await;
    let plugin = burner(&node).await;
    fill(&harness, "default", bound(&plugin)).await;
    // The auditing node must grant as much.
    until("a merge is audited", async || {
        assert_eq!(reason_after_rest(&node, "default", "large").await, "help");
        node.counter("merges_audited").await > 0
    })
    .await;
    let chosen = proto::Binding {
        fuel: 60_000_000,
        ..bound(&plugin)
    };
    fill(&harness, "chosen", chosen).await;
    assert_eq!(reason_after_rest(&node, "chosen", "large").await, "R002");
    assert!(!node.plugins().await[0].is_quarantined);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn set_near_the_size_limit_is_validated_and_merged_on_put() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        resolver: Some(bound(&node.push_file("grow-only-set.wasm").await)),
        validator: Some(proto::Binding {
            params: r#"{"type":"array"}"#.into(),
            ..bound(&node.push_file("cart-validator.wasm").await)
        }),
        ..proto::Properties::default()
    };
    node.create("sets", properties).await;
    harness.all_agree().await;
    let element = |id: usize| format!(r#"{{"id":{id},"name":"{}"}}"#, "x".repeat(80));
    let elements: Vec<String> = (0..10_000).map(element).collect();
    let set = format!("[{}]", elements.join(","));
    assert!(set.len() > 1_000_000);
    node.put_siblings("sets", "large", &[set]).await;
    let mut id = 10_000;
    // On a busy machine a merge can run out of time; the next put then merges that sibling too.
    until("a put merges the set", async || {
        id += 1;
        node.put("sets", "large", &format!("[{}]", element(id)))
            .await;
        node.record("sets", "large").await.siblings.len() == 1
    })
    .await;
    let found = node.get("sets", "large").await;
    let merged: Vec<serde_json::Value> =
        serde_json::from_slice(&found.values[0].value).expect("a set");
    assert_eq!(merged.len(), id);
    harness.end().await;
}
