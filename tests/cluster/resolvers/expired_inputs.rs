//! Merges whose inputs have expired by the time that they are made, or undone.

use crate::harness::{Harness, Node, putting, texts, until};
use crate::plugins::scripts::{PATIENT, push, read};
use rejoin_wire::proto::v1 as proto;

const TAGS: &str = r#"export const examples = [{ tags: ["a"] }, { tags: ["b", "c"] }];
export function merge(a, b) {
  return { tags: [...new Set([...a.tags, ...b.tags])].sort() };
}
"#;

async fn put_for(node: &Node, key: &str, value: &str, ttl_ms: u64) -> proto::PutResponse {
    let request = proto::PutRequest {
        ttl_ms: Some(ttl_ms),
        ..putting("posts", key, value)
    };
    node.try_put(request).await.expect("the put")
}

async fn wait_until_expired(node: &Node, key: &str) {
    until("the key has expired", async || {
        read(node, "posts", key).await.values.is_empty()
    })
    .await;
}

async fn with_bucket(options: &str) -> (Harness, Node) {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    if options.contains("tags") {
        push(&harness, "tags.js", TAGS).await;
    }
    let create = format!("bucket create posts --n 1 --r 1 --w 1 {options} {PATIENT}");
    harness.edit(&create).await;
    (harness, node)
}

#[tokio::test]
async fn unmerge_leaves_a_key_alone_that_has_expired_since_its_merge() {
    let (harness, node) = with_bucket("--resolver last-writer").await;
    put_for(&node, "lasting", r#"["a"]"#, 0).await;
    put_for(&node, "lasting", r#"["b"]"#, 0).await;
    // On a busy machine the first value can expire before the second arrives.
    for ttl_ms in (0..6).map(|doublings| 500 << doublings) {
        put_for(&node, "brief", r#"["a"]"#, ttl_ms).await;
        let second = put_for(&node, "brief", r#"["b"]"#, ttl_ms).await;
        if second.merged.is_some() {
            break;
        }
    }
    let record = node.record("posts", "brief").await;
    assert!(!record.retained.is_empty(), "the puts were merged");
    wait_until_expired(&node, "brief").await;

    harness.edit("plugin activate posts grow-only-set").await;
    harness.edit("plugin unmerge posts").await;
    assert_eq!(
        texts(&read(&node, "posts", "lasting").await),
        [r#"["a","b"]"#]
    );
    assert_eq!(
        node.record("posts", "brief").await.object_hash,
        record.object_hash
    );
    harness.end().await;
}

#[tokio::test]
async fn put_that_expired_on_its_way_leaves_another_clients_value_as_it_was() {
    const THEIRS: &str = r#"{"tags":["theirs"]}"#;
    let (harness, node) = with_bucket("--resolver tags").await;
    let first = put_for(&node, "1", r#"{"tags":["mine"]}"#, 1).await;
    wait_until_expired(&node, "1").await;
    let expired = read(&node, "posts", "1").await.siblings.remove(0);
    put_for(&node, "1", THEIRS, 0).await;
    let theirs = read(&node, "posts", "1").await;

    let late = proto::PutRequest {
        context: first.context,
        expires_at_ms: expired.value.expect("a value").expires_at_ms,
        ..putting("posts", "1", r#"{"tags":["mine","late"]}"#)
    };
    let preview = node.connection.request(late.clone());
    let preview = node.connection.kv().preview(preview).await;
    assert_eq!(preview.expect("the preview").into_inner().siblings, 1);
    let late = node.try_put(late).await.expect("the put");
    assert_eq!(texts(&read(&node, "posts", "1").await), [THEIRS]);
    assert_eq!((late.siblings, late.merged), (1, None));

    // Under a new dot, the value would survive its writer's delete.
    let delete = node.connection.request(proto::DeleteRequest {
        bucket: "posts".to_owned(),
        key: "1".into(),
        context: theirs.context,
        ..proto::DeleteRequest::default()
    });
    node.connection
        .kv()
        .delete(delete)
        .await
        .expect("the delete");
    assert_eq!(texts(&read(&node, "posts", "1").await), [""; 0]);
    harness.end().await;
}
