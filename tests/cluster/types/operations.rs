//! Operations on typed buckets: replays, refusals, partitions, backups and unmerges.

use crate::harness::{
    Harness, Node, error_info, getting, most_time, plugin_bytes, putting, texts, until,
};
use crate::requests::conditions::primaries;
use crate::support::shared;
use bytes::Bytes;
use futures_util::stream;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

const ONE: &str = r#"{"increment": 1}"#;

fn typed(name: &str) -> proto::Properties {
    proto::Properties {
        r#type: name.to_owned(),
        resolver_limits: most_time(),
        ..proto::Properties::default()
    }
}

fn exact_counter() -> proto::Properties {
    proto::Properties {
        exact: Some(true),
        ..typed("counter")
    }
}

fn operation(bucket: &str, operation: &str, id: &str) -> proto::ApplyRequest {
    proto::ApplyRequest {
        bucket: bucket.to_owned(),
        key: "key".into(),
        operation: operation.to_owned().into(),
        request_id: id.to_owned().into(),
        ..proto::ApplyRequest::default()
    }
}

async fn try_apply(
    node: &Node,
    asked: proto::ApplyRequest,
) -> Result<proto::ApplyResponse, Status> {
    let asked = node.connection.request(asked);
    Ok(node.connection.kv().apply(asked).await?.into_inner())
}

/// The view, and whether it was a replay.
async fn apply(node: &Node, asked: proto::ApplyRequest) -> (String, bool) {
    let reply = try_apply(node, asked).await.expect("the operation");
    let view = reply.view.unwrap_or_default().value;
    (String::from_utf8_lossy(&view).into_owned(), reply.replayed)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(outcome: Result<T, Status>, reason: &str) {
    let status = outcome.expect_err(reason);
    let (found, metadata) = error_info(&status);
    assert_eq!(
        (&*found, &*metadata["outcome"]),
        (reason, "not-stored"),
        "{status}"
    );
}

async fn shows(nodes: &[Node], bucket: &str, view: &str) {
    until(&format!("{bucket} shows {view}"), async || {
        for node in nodes {
            let found = node.try_get(getting(bucket, "key")).await;
            if !found.is_ok_and(|found| texts(&found) == [view]) {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test]
async fn operations_count_once_at_any_node_and_a_refusal_fails_only_itself() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0].create_again("likes", typed("counter")).await;
    nodes[0]
        .create_again("notes", proto::Properties::default())
        .await;
    harness.all_agree().await;
    for (node, count) in nodes.iter().zip(["1", "2", "3"]) {
        let applied = apply(node, operation("likes", ONE, count)).await;
        assert_eq!(applied, (count.to_owned(), false));
    }
    for node in &nodes {
        assert_eq!(
            apply(node, operation("likes", ONE, "1")).await,
            ("1".to_owned(), true)
        );
        let other = operation("likes", r#"{"increment": 2}"#, "1");
        assert_refused(try_apply(node, other).await, "REQUEST_ID_REUSED");
        assert_refused(
            try_apply(node, operation("likes", "{}", "")).await,
            "OPERATION_REFUSED",
        );
        assert_refused(
            node.try_put(putting("likes", "key", "3")).await,
            "INVALID_STATE",
        );
    }
    assert_refused(
        try_apply(&nodes[0], operation("notes", ONE, "")).await,
        "BUCKET_NOT_TYPED",
    );
    let long = operation("likes", ONE, &"i".repeat(129));
    assert_refused(try_apply(&nodes[0], long).await, "BAD_REQUEST_ID");

    let raw = proto::GetRequest {
        raw: true,
        ..getting("likes", "key")
    };
    let raw = nodes[0].try_get(raw).await.expect("the state");
    let is_bad = |index: u64| index % 10 == 9;
    let batch =
        (0..40).map(move |index| operation("likes", if is_bad(index) { "[" } else { ONE }, ""));
    let replies = nodes[1]
        .connection
        .kv()
        .batch_apply(stream::iter(batch))
        .await;
    let mut replies = replies.expect("the batch").into_inner();
    while let Some(reply) = replies.message().await.expect("a reply") {
        let is_error = matches!(
            reply.outcome,
            Some(proto::batch_apply_response::Outcome::Error(_))
        );
        assert_eq!(is_error, is_bad(reply.index), "{reply:?}");
    }
    let found = nodes[2].get("likes", "key").await;
    assert_eq!(texts(&found), ["39"]);
    let old_state = proto::PutRequest {
        value: raw.values[0].value.clone(),
        context: found.context,
        ..putting("likes", "key", "")
    };
    nodes[2].try_put(old_state).await.expect("it is a state");
    assert_eq!(
        texts(&nodes[0].get("likes", "key").await),
        ["39"],
        "a put merges"
    );
    for node in &nodes {
        node.delete("likes", "key", &Bytes::new()).await;
        assert_eq!(apply(&nodes[0], operation("likes", ONE, "")).await.0, "1");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn full_exact_key_refuses_new_operations_but_not_retries() {
    let harness = shared::cluster().await;
    let node = harness.node(0).await;
    let small = proto::Properties {
        value_bytes_max: Some(600),
        ..exact_counter()
    };
    node.create_again("orders", small).await;
    harness.all_agree().await;
    let mut count = 0;
    let refusal = loop {
        match try_apply(&node, operation("orders", ONE, &count.to_string())).await {
            Ok(_) if count < 100 => count += 1,
            outcome => break outcome,
        }
    };
    assert_refused(refusal, "KEY_FULL");
    assert_eq!(
        apply(&node, operation("orders", ONE, "0")).await,
        ("1".to_owned(), true)
    );
    assert_eq!(texts(&node.get("orders", "key").await), [count.to_string()]);
    harness.end().await;
}

#[tokio::test]
async fn exact_retry_counts_once_across_a_partition() {
    count_across_a_partition(exact_counter(), "4").await;
}

#[tokio::test]
#[ignore = "long"]
async fn inexact_retry_counts_on_both_sides_of_a_partition() {
    count_across_a_partition(typed("counter"), "5").await;
}

/// Cuts off the first primary. Each side takes an operation of its own, and one that the other side takes too.
///
/// The ids are of the clients' own kind. One that the user chose would need a majority, unless the bucket is exact.
async fn count_across_a_partition(properties: proto::Properties, total: &str) {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let bucket = "likes";
    nodes[0].create(bucket, properties).await;
    harness.all_agree().await;
    let [first, second, third] = primaries(&harness, bucket, "key").await;
    let send = |id: &str, w| proto::ApplyRequest {
        w: Some(w),
        ..operation(bucket, ONE, &format!("auto:{id}"))
    };
    apply(&nodes[third], send("before", 3)).await;
    harness.cluster.isolate(first);
    let strict = proto::ApplyRequest {
        require_first_primary: true,
        ..send("strict", 1)
    };
    for node in [second, third] {
        until("the first primary is known to be gone", async || {
            let outcome = try_apply(&nodes[node], strict.clone()).await;
            error_info(&outcome.expect_err("it is cut off")).0 == "FIRST_PRIMARY_UNREACHABLE"
        })
        .await;
    }
    assert_eq!(apply(&nodes[first], send("left", 1)).await.0, "2");
    assert_eq!(apply(&nodes[third], send("right", 2)).await.0, "2");
    assert!(apply(&nodes[second], send("before", 2)).await.1);
    for node in [first, second] {
        assert_eq!(
            apply(&nodes[node], send("both", 1)).await,
            ("3".to_owned(), false)
        );
    }
    harness.cluster.rejoin(first);
    harness.all_connected().await;
    shows(&nodes, bucket, total).await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn restored_counter_keeps_its_total_and_its_receipts() {
    let source = shared::cluster().await;
    let node = source.node(0).await;
    node.create_again("likes", typed("counter")).await;
    source.all_agree().await;
    for id in ["a", "b"] {
        apply(&node, operation("likes", ONE, id)).await;
    }
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("backup").display().to_string();
    source
        .run(0, &format!("backup create --out {file}"))
        .await
        .expect("the backup");
    apply(&node, operation("likes", ONE, "c")).await;
    let restore = format!("backup restore {file}");
    source
        .run(0, &restore)
        .await
        .expect("the restore over newer data");
    assert_eq!(apply(&node, operation("likes", ONE, "d")).await.0, "4");
    source.end().await;

    let target = Harness::of(3).await;
    target.run(0, &restore).await.expect("the restore");
    target.all_agree().await;
    let node = target.node(1).await;
    assert_eq!(
        apply(&node, operation("likes", ONE, "b")).await,
        ("2".to_owned(), true)
    );
    assert_eq!(
        apply(&node, operation("likes", ONE, "c")).await,
        ("3".to_owned(), false)
    );
    target.end().await;
}

/// The simulator has the case of a version that really drops data.
#[tokio::test]
#[ignore = "long"]
async fn counter_goes_on_across_an_activation_a_rollback_and_an_unmerge() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("likes", typed("counter")).await;
    harness.all_agree().await;
    apply(&nodes[0], operation("likes", ONE, "")).await;
    let mut next = plugin_bytes("counter.wasm").to_vec();
    let version = next
        .windows(6)
        .position(|bytes| bytes.ends_with(b"1.4.0") && bytes[0] != b'@');
    next[version.expect("its version") + 5] = b'1';
    let next = nodes[0].push(next.into()).await.plugin.expect("a plugin");
    harness
        .edit(&format!("plugin activate likes {}", next.digest))
        .await;
    for node in &nodes {
        apply(node, operation("likes", ONE, "")).await;
    }
    harness.edit("plugin rollback likes").await;
    assert_eq!(apply(&nodes[1], operation("likes", ONE, "")).await.0, "5");
    let asked = proto::UnmergeRequest {
        bucket: "likes".to_owned(),
        ..proto::UnmergeRequest::default()
    };
    let steps = nodes[0].connection.plugins().unmerge(asked).await;
    let mut steps = steps.expect("the unmerge").into_inner();
    // No value changes, but nothing says whether that version has dropped an operation.
    let mut in_doubt = 0;
    while let Some(step) = steps.message().await.expect("a step") {
        assert_eq!(step.failed + step.rewritten, 0, "{step:?}");
        in_doubt += step.not_retained;
    }
    assert_eq!(in_doubt, 1);
    apply(&nodes[2], operation("likes", ONE, "")).await;
    shows(&nodes, "likes", "6").await;
    harness.end().await;
}
