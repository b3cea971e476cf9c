//! Gets that carry a query, over gRPC, HTTP and the command line.

use crate::harness::{Node, getting, texts};
use crate::support::http_client::Http;
use crate::support::shared;
use crate::types::typed_buckets::{apply, reason};
use rejoin_core::limits::resolving::QUERY_BYTES_MAX;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use tonic::Status;

fn querying(bucket: &str, key: &str, query: &str) -> proto::GetRequest {
    proto::GetRequest {
        query: Some(query.to_owned().into()),
        ..getting(bucket, key)
    }
}

async fn refusal(node: &Node, request: proto::GetRequest) -> Status {
    node.try_get(request).await.expect_err("it is refused")
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn query_is_answered_instead_of_the_view_or_refused_with_a_reason() -> anyhow::Result<()> {
    const SIZE: &str = r#"{"size":true}"#;
    let harness = shared::cluster().await;
    harness
        .edit("bucket create tags --type set --resolver-limit wall=2s")
        .await;
    harness
        .edit("bucket create likes --type counter --resolver-limit wall=2s")
        .await;
    harness.edit("bucket create plain").await;
    let nodes = harness.nodes().await;
    apply(&nodes[0], "tags", "k", r#"{"add":["Köln",7]}"#).await?;
    apply(&nodes[0], "likes", "k", r#"{"increment":1}"#).await?;

    let longest = format!("{SIZE}{}", " ".repeat(QUERY_BYTES_MAX - SIZE.len()));
    let found = nodes[1].try_get(querying("tags", "k", &longest)).await?;
    assert_eq!(texts(&found), [r#"{"size":2}"#]);
    assert!(found.is_query_answer && found.is_view);
    let missing = nodes[1].try_get(querying("tags", "other", SIZE)).await?;
    assert!(missing.values.is_empty() && missing.is_query_answer);
    assert!(!nodes[1].get("tags", "k").await.is_query_answer);

    let raw = proto::GetRequest {
        raw: true,
        ..querying("tags", "k", SIZE)
    };
    for (request, hint) in [
        (
            querying("tags", "k", r#"{"has":1}"#),
            r#"valid queries: {"contains""#,
        ),
        (querying("tags", "k", ""), "the query is not JSON"),
        (
            querying("tags", "k", &format!("{longest} ")),
            "the limit is",
        ),
        (querying("likes", "k", SIZE), "answers no queries"),
        (raw, "`raw`"),
    ] {
        let refused = refusal(&nodes[2], request).await;
        assert_eq!(reason(&refused), "QUERY_REFUSED");
        assert!(refused.message().contains(hint), "{refused}");
    }
    let untyped = refusal(&nodes[2], querying("plain", "k", SIZE)).await;
    assert_eq!(reason(&untyped), "BUCKET_NOT_TYPED");

    let http = Http::at(harness.cluster.url(2));
    let line = "GET /v1/buckets/tags/keys/k?query=%7B%22contains%22:[%22K%C3%B6ln%22,8]%7D";
    assert_eq!(http.ok(line, "").await, json!({"contains": [true, false]}));
    let line = r#"{"key": "k", "query": {"size": true}}"#;
    let reply = http.ok("POST /v1/buckets/tags/batch/get", line).await;
    assert_eq!(reply["values"][0]["value"], r#"{"size":2}"#);
    let printed = harness.run(1, &format!("get tags k --query {SIZE}")).await;
    assert_eq!(
        printed.expect("it answers")[0]["values"][0]["value"],
        r#"{"size":2}"#
    );
    harness.end().await;
    Ok(())
}
