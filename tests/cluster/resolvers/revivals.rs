//! What a client has removed stays removed, whatever the cluster does by itself (invariant 9).

use crate::feeds::changes::follow;
use crate::harness::{Harness, Node, converged, getting, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push};
use crate::support::http_client::Http;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;

const TAGS: &str = r#"import { record, union } from "rejoin";
export const merge = record({ tags: union });
"#;

async fn put_at_one(node: &Node, value: &str, context: Bytes) {
    let put = proto::PutRequest {
        context,
        w: Some(1),
        ..putting("posts", "1", value)
    };
    node.try_put(put).await.expect("the put");
}

#[tokio::test]
async fn tag_that_is_removed_from_a_merged_read_stays_removed() {
    let harness = Harness::of(3).await;
    push(&harness, "tags.js", TAGS).await;
    let create = format!("bucket create posts --resolver tags --edits=false {PATIENT}");
    harness.edit(&create).await;
    let nodes = harness.nodes().await;
    harness.cluster.isolate(2);
    for (node, peers) in nodes.iter().zip([1, 1, 0]) {
        node.reaches(peers).await;
    }
    put_at_one(&nodes[0], r#"{"tags":["a"]}"#, Bytes::new()).await;
    put_at_one(&nodes[2], r#"{"tags":["b"]}"#, Bytes::new()).await;
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    let mut read = proto::GetResponse::default();
    until("all nodes answer", async || {
        let get = proto::GetRequest {
            r: Some(3),
            ..getting("posts", "1")
        };
        let got = nodes[0].try_get(get).await;
        read = got.unwrap_or_default();
        texts(&read) == [r#"{"tags":["a","b"]}"#]
    })
    .await;
    let before = converged(&nodes, "posts", "1").await;

    // While the client thinks, the nodes must not merge the siblings by themselves.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(harness.run(0, "inbox list posts").await, Ok(Vec::new()));
    assert_eq!(before.siblings.len(), 2);
    put_at_one(&nodes[0], r#"{"tags":["a"]}"#, read.context).await;
    assert_eq!(
        texts(&nodes[0].get("posts", "1").await),
        [r#"{"tags":["a"]}"#]
    );
    harness.end().await;
}

#[tokio::test]
async fn context_of_a_put_covers_it_if_the_key_has_no_other_value() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    for (bucket, policy) in [("plain", ""), ("latest", " --last-write-wins")] {
        let create = format!("bucket create {bucket}{policy}");
        harness.edit(&create).await;
        let first = node.put(bucket, "deleted", "old").await;
        node.delete(bucket, "deleted", &first.context).await;
        let expired = proto::PutRequest {
            ttl_ms: Some(1),
            ..putting(bucket, "expired", "old")
        };
        node.try_put(expired).await.expect("the put");
        until("the value has expired", async || {
            node.get(bucket, "expired").await.values.is_empty()
        })
        .await;
        for key in ["deleted", "expired"].repeat(2) {
            let login = node.put(bucket, key, "in").await;
            let renewal = node
                .put_after(bucket, key, "still in", &login.context)
                .await;
            assert_eq!(
                (renewal.siblings, renewal.merged),
                (1, None),
                "{bucket}/{key}"
            );
            node.delete(bucket, key, &renewal.context).await;
            let login = node.put(bucket, key, "in").await;
            let logout = node.delete(bucket, key, &login.context).await;
            assert_eq!(logout.survivors, 0, "{bucket}/{key}");
            assert_eq!(texts(&node.get(bucket, key).await), [""; 0]);
        }
    }

    node.put("latest", "overwritten", "first").await;
    let login = node.put("latest", "overwritten", "second").await;
    node.delete("latest", "overwritten", &login.context).await;
    assert_eq!(texts(&node.get("latest", "overwritten").await), [""; 0]);

    // A value that the client has not seen is never covered.
    node.put("plain", "shared", "theirs").await;
    let own = node.put("plain", "shared", "mine").await;
    node.delete("plain", "shared", &own.context).await;
    assert!(texts(&node.get("plain", "shared").await).contains(&"theirs".to_owned()));
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn feed_follows_the_value_limit_that_decides_whether_siblings_merge() {
    const FEED: &str = "sets/changes?wait=0";
    let harness = Harness::of(3).await;
    let options =
        format!("--resolver grow-only-set --changes 1h --value-bytes-max 20000 {PATIENT}");
    harness.edit(&format!("bucket create sets {options}")).await;
    let node = harness.node(0).await;
    for word in ["milk", "eggs"] {
        let value = format!(r#"["{}"]"#, word.repeat(3_000));
        node.put("sets", "k", &value).await;
    }
    let http = Http::at(harness.cluster.url(0));
    let mut cursor = String::new();
    let (changes, _) = follow(&http, FEED, &mut cursor).await;
    assert!(changes["k"]["value"].is_null(), "{changes:?}");

    harness
        .edit("bucket set sets --value-bytes-max 40000")
        .await;
    let (changes, _) = follow(&http, FEED, &mut cursor).await;
    let merged = changes.get("k").map(|change| change["value"].to_string());
    assert!(
        merged.is_some_and(|value| value.contains("eggs") && value.contains("milk")),
        "{changes:?}"
    );
    harness.end().await;
}
