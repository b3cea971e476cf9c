//! Buckets whose resolver exports `equality` and `editor`: `plugins/corpus/types/edit-log.rs`.

use crate::harness::{Harness, Node, converged, error_info, plugin_bytes, putting, texts, until};
use rejoin_server::config::StorageEngine;
use std::collections::BTreeSet;

const PLUGIN: &str = "../corpus/bin/edit-log.wasm";

async fn words(node: &Node, bucket: &str, key: &str) -> Vec<BTreeSet<String>> {
    let values = texts(&node.get(bucket, key).await);
    let words = |value: &String| value.split(' ').map(str::to_owned).collect();
    values.iter().map(words).collect()
}

fn set(words: &[&str]) -> BTreeSet<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[tokio::test]
#[ignore = "long"]
async fn every_put_is_parsed_and_updates_merge_to_one_value() {
    let settings = [("REJOIN_AUDIT_ONE_IN", "1")];
    let harness = Harness::with_settings(StorageEngine::Sled, 3, 0, &settings).await;
    let nodes = harness.nodes().await;
    harness.edit("bucket create b").await;
    for value in ["1.1=a", "garbage"] {
        nodes[0].put("b", "old", value).await;
    }
    let siblings = ["3.1=c 1.1=a", "2.1=b", "1.1=a 1.2=d"];
    for (node, value) in nodes.iter().zip(siblings) {
        node.put("b", "siblings", value).await;
    }
    nodes[0].push_file(PLUGIN).await;
    harness
        .edit("bucket set b --resolver edit-log --merge-on-put true --resolver-limit wall=2s --accept")
        .await;
    let properties = nodes[1].properties("b").await.expect("the bucket");
    assert_eq!(properties.resolver.expect("a resolver").fuel, 90_000_000);

    // More refusals than would open the key's breaker, before its first value.
    for node in &nodes {
        for (value, why) in [("garbage", "give words like"), ("trap", "`parse` trapped")].repeat(6)
        {
            let refused = node
                .try_put(putting("b", "new", value))
                .await
                .expect_err(value);
            let (reason, details) = error_info(&refused);
            assert_eq!(reason, "INVALID_STATE", "{refused}");
            assert_eq!(details["outcome"], "not-stored");
            assert!(refused.message().contains(why), "{refused}");
        }
    }
    assert!(nodes[0].get("b", "new").await.values.is_empty());
    let updates = ["2.2=c", "1.1=a", "-1.1", "2.1=b", "1.1=a"];
    for (node, update) in nodes.iter().cycle().zip(updates) {
        node.put("b", "new", update).await;
    }
    assert_eq!(words(&nodes[2], "b", "new").await, [set(&updates)]);
    // This merge needs the declared fuel and memory.
    for _ in 0..2 {
        nodes[0].put("b", "large", "9.1=expensive").await;
    }
    until("it merges", async || {
        words(&nodes[0], "b", "large").await.len() == 1
    })
    .await;

    // What was stored before the resolver stays readable, and a put with its context replaces it.
    let old = nodes[1].get("b", "old").await;
    assert_eq!(texts(&old), ["1.1=a", "garbage"]);
    nodes[1].put_after("b", "old", "1.1=a", &old.context).await;
    assert_eq!(texts(&nodes[1].get("b", "old").await), ["1.1=a"]);

    assert_eq!(
        words(&nodes[0], "b", "siblings").await,
        [set(&["1.1=a", "1.2=d", "2.1=b", "3.1=c"])]
    );
    let settled = converged(&nodes, "b", "siblings").await.object_hash;
    until("the monitor has checked keys", async || {
        let mut checked = 0;
        for node in &nodes {
            checked += node.counter("keys_monitored").await;
        }
        checked >= 3
    })
    .await;
    for node in &nodes {
        assert_eq!(node.counter("resolver_incidents").await, 0);
        assert_eq!(node.record("b", "siblings").await.object_hash, settled);
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn type_without_operations_takes_updates_and_its_next_version_must_read_them() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let pushed = node.push(plugin_bytes(PLUGIN)).await;
    assert!(
        pushed.remarks[0].contains("real histories"),
        "{:?}",
        pushed.remarks
    );
    harness
        .edit("bucket create b --type edit-log --resolver-limit wall=2s")
        .await;
    node.try_put(putting("b", "k", "1.1=a"))
        .await
        .expect("an update");
    harness
        .run(0, "apply b k 2.1=b")
        .await
        .expect("an update is an operation");
    assert_eq!(words(&node, "b", "k").await, [set(&["1.1=a", "2.1=b"])]);
    let refused = node
        .try_put(putting("b", "k", "trap"))
        .await
        .expect_err("garbage");
    assert_eq!(error_info(&refused).0, "INVALID_STATE");

    let params = harness.folder().join("params");
    std::fs::write(&params, "other-format").expect("the params");
    let activate = format!("plugin activate b edit-log --params {}", params.display());
    let refused = harness
        .run(0, &activate)
        .await
        .expect_err("it reads another format");
    assert!(refused.contains("`parse` refuses"), "{refused}");
    harness.end().await;
}
