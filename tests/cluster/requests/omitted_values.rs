//! Puts and operations that ask not to get the value back, and what their contexts cover.

use crate::harness::{most_time, putting, texts};
use crate::support::http_client::Http;
use crate::support::shared::{self, SharedCluster};
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use serde_json::{Value, json};

const ONE: &str = r#"{"increment": 1}"#;
const MINIMAL: [(&str, &str); 1] = [("prefer", "return=minimal")];

/// The shared cluster with the counters `likes`, of `n` replicas each.
async fn with_counters(n: u32) -> SharedCluster {
    let harness = shared::cluster().await;
    let properties = proto::Properties {
        n: Some(n),
        r#type: "counter".to_owned(),
        resolver_limits: most_time(),
        ..proto::Properties::default()
    };
    harness.node(0).await.create("likes", properties).await;
    harness.all_agree().await;
    harness
}

/// The state of a counter at 1.
async fn state(http: &Http) -> Bytes {
    http.ok("PATCH /v1/buckets/likes/keys/model", ONE).await;
    http.ask("GET /v1/buckets/likes/keys/model?raw=true")
        .await
        .body
}

#[tokio::test]
async fn put_omits_the_merged_value_whichever_node_coordinates() {
    // With one replica, two of the three nodes forward.
    let harness = with_counters(1).await;
    let http = Http::at(harness.cluster.url(0));
    let state = state(&http).await;
    http.ok("PATCH /v1/buckets/likes/keys/post", ONE).await;
    for node in harness.nodes().await {
        for omit_value in [false, true] {
            let put = proto::PutRequest {
                value: state.clone(),
                omit_value,
                ..putting("likes", "post", "")
            };
            let reply = node.try_put(put).await.expect("the put");
            assert_eq!(reply.merged.is_none(), omit_value);
            let delete = node.connection.request(proto::DeleteRequest {
                bucket: "likes".to_owned(),
                key: "post".into(),
                context: reply.context,
                ..proto::DeleteRequest::default()
            });
            let deleted = node.connection.kv().delete(delete).await;
            assert_eq!(deleted.expect("the delete").get_ref().siblings, 1);
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn context_of_an_operation_without_its_view_deletes_nothing() {
    const KEY: &str = "/v1/buckets/likes/keys/post?w=3";
    let harness = with_counters(3).await;
    let node = harness.node(0).await;
    for index in 0..3 {
        let http = Http::at(harness.cluster.url(index));
        let applied = http.send(&format!("PATCH {KEY}"), &MINIMAL, ONE).await;
        assert_eq!((applied.status, applied.header("etag")), (204, ""));
        assert_eq!(applied.header("preference-applied"), "return=minimal");
        let context = [("rejoin-context", applied.header("rejoin-context"))];
        let deleted = http.send(&format!("DELETE {KEY}"), &context, "").await;
        assert_eq!(deleted.json()["siblings"], 1, "{deleted:?}");
        let count = (index + 1).to_string();
        assert_eq!(texts(&node.get("likes", "post").await), [count]);
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn prefer_is_read_as_rfc_7240_defines_it() {
    let harness = with_counters(1).await;
    let http = Http::at(harness.cluster.url(0));
    let state = state(&http).await;
    let cases: [(&[&str], bool); 9] = [
        (&[], false),
        (&["return=minimal"], true),
        (&["wait=5, RETURN = \"minimal\"; why=size"], true),
        (&["respond-async", "return=minimal"], true),
        (&["return=minimal, return=representation"], true),
        (&["return=representation", "return=minimal"], false),
        (&[r#"note="a\", return=minimal, b""#], false),
        (&["handling=lenient; return=minimal"], false),
        (&[",;=\""], false),
    ];
    for (lines, is_minimal) in cases {
        let headers: Vec<_> = lines.iter().map(|line| ("prefer", *line)).collect();
        let put = "PUT /v1/buckets/likes/keys/model";
        let reply = http.send(put, &headers, state.clone()).await;
        assert_eq!(reply.status, 200, "{lines:?}: {reply:?}");
        assert_eq!(reply.json()["merged"].is_null(), is_minimal, "{lines:?}");
        let applied = if is_minimal { "return=minimal" } else { "" };
        assert_eq!(reply.header("preference-applied"), applied, "{lines:?}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn line_of_a_batch_overrides_the_preference() {
    let harness = with_counters(1).await;
    let http = Http::at(harness.cluster.url(0));
    state(&http).await;
    let raw = json!({"key": "model", "raw": true}).to_string();
    let found = http.ok("POST /v1/buckets/likes/batch/get", raw).await;
    let put = json!({"key": "model", "value_base64": found["values"][0]["value_base64"]});
    let apply = json!({"key": "model", "operation": {"increment": 1}});
    for (route, field, mut line) in [("put", "merged", put), ("apply", "view", apply)] {
        for (headers, omit_value, is_omitted) in [
            (&[][..], Value::Null, false),
            (&[][..], json!(true), true),
            (&MINIMAL[..], Value::Null, true),
            (&MINIMAL[..], json!(false), false),
        ] {
            line["omit_value"] = omit_value;
            let request = format!("POST /v1/buckets/likes/batch/{route}");
            let reply = http.send(&request, headers, line.to_string()).await;
            assert_eq!(reply.status, 200, "{reply:?}");
            assert_eq!(reply.json()[field].is_null(), is_omitted, "{reply:?}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn command_line_omits_the_value_on_request() {
    let harness = shared::cluster().await;
    harness
        .edit("bucket create tags --resolver grow-only-set --merge-on-put true --n 1 --resolver-limit wall=2s")
        .await;
    harness
        .edit("bucket create likes --type counter --resolver-limit wall=2s")
        .await;
    harness.run(0, "put tags post [0]").await.expect("the put");
    for (command, field) in [
        ("put tags post [1]", "merged"),
        (r#"apply likes post {"increment":1}"#, "view"),
    ] {
        let shown = harness.run(0, command).await.expect(command);
        assert!(shown[0][field].is_object(), "{shown:?}");
        let omitted = harness.run(0, &format!("{command} --omit-value")).await;
        assert_eq!(omitted.expect(command)[0][field], Value::Null);
    }
    harness.end().await;
}
