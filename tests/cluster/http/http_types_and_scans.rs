//! Operations, views, scans and watch prefixes over HTTP.

use crate::harness::until;
use crate::support::http_client::{Http, event_with};
use crate::support::shared;
use serde_json::{Value, json};

#[tokio::test]
async fn a_counter_counts_patches_from_any_node_and_a_repeated_one_once() {
    const PATCH: &str = "PATCH /v1/buckets/likes/keys/post?w=3";
    const GET: &str = "GET /v1/buckets/likes/keys/post";
    let harness = shared::cluster().await;
    let [one, two, three] = [0, 1, 2].map(|index| Http::at(harness.cluster.url(index)));
    // A busy machine must not decide what is applied.
    let settings = r#"{"type": "counter", "resolver_limits": {"wall_ms": 2000}}"#;
    let created = one.ok("PUT /v1/buckets/likes", settings).await;
    assert_eq!(created["bucket"]["properties"]["type"], "counter");
    harness.all_agree().await;
    let as_curl = ("content-type", "application/x-www-form-urlencoded");
    assert_eq!(
        one.send(PATCH, &[as_curl], r#"{"increment": 1}"#)
            .await
            .body,
        "1"
    );
    for (node, replayed) in [(&two, ""), (&three, "true")] {
        let reply = node
            .send(
                PATCH,
                &[("idempotency-key", "a")],
                "\u{feff}{\"increment\": 2}\r\n",
            )
            .await;
        assert_eq!(
            (reply.json(), reply.header("idempotent-replayed")),
            (json!(3), replayed)
        );
    }
    let view = three.ask(GET).await;
    assert_eq!(
        (view.json(), view.header("rejoin-view")),
        (json!(3), "true")
    );
    assert_eq!(view.header("content-type"), "application/json");
    let unchanged = [("if-none-match", view.header("etag"))];
    assert_eq!(one.send(GET, &unchanged, "").await.status, 304);
    let state = one.send(&format!("{GET}?raw=true"), &unchanged, "").await;
    assert_eq!((state.status, state.header("rejoin-view")), (200, ""));
    assert_ne!(state.body, view.body);
    let unknown = one.send(PATCH, &[], r#"{"add": 1}"#).await;
    assert_eq!(
        unknown.is_problem(400, "OPERATION_REFUSED")["outcome"],
        "not-stored"
    );

    let line = r#"{"key": "post", "operation": {"increment": 9007199254740993}, "request_id": "b", "w": 3}"#;
    for replayed in [false, true] {
        let reply = two.ok("POST /v1/buckets/likes/batch/apply", line).await;
        assert_eq!(reply["view"]["value"], "9007199254740996");
        assert_eq!(reply["replayed"], replayed);
    }
    let scanned = one.ok("GET /v1/buckets/likes/keys?values=true", "").await;
    assert_eq!(scanned["keys"][0]["value"], "9007199254740996");
    assert_eq!(scanned["keys"][0]["is_view"], true);
    let wrong = one.ask("POST /v1/buckets/likes/keys/post").await;
    assert!(wrong.header("allow").contains("PATCH"), "{wrong:?}");
    harness.end().await;
}

/// The items of all pages.
async fn scan(http: &Http, query: &str) -> Vec<Value> {
    let mut items = Vec::new();
    let mut token = json!("");
    while let Some(text) = token.as_str() {
        let line = format!("GET /v1/buckets/feed/keys?{query}&page_token={text}");
        let page = http.ok(&line, "").await;
        items.extend_from_slice(page["keys"].as_array().expect("keys"));
        token = page["next_page_token"].clone();
    }
    items
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_scan_is_ordered_and_bounded_and_carries_binary_values_and_siblings() {
    let harness = shared::cluster().await;
    let http = Http::at(harness.cluster.url(0));
    http.ok("PUT /v1/buckets/feed", r#"{"collection_separator": "/"}"#)
        .await;
    harness.all_agree().await;
    let mut events = http
        .request("GET /v1/buckets/feed/watch?prefix=bert/")
        .send()
        .await
        .expect("a stream");
    assert_eq!(events.headers()["x-accel-buffering"], "no");
    event_with(&mut events, "event: reached").await;
    for (key, value) in [
        ("anna/2", "two"),
        ("anna/1", "one"),
        ("anna/%FF", "\0"),
        ("anna/2", "too"),
        ("bert/1", "his"),
    ] {
        http.ok(&format!("PUT /v1/buckets/feed/keys/{key}?w=3"), value)
            .await;
    }
    let first_change = event_with(&mut events, "event: changed").await;
    assert!(first_change.contains("bert/1"), "{first_change}");

    let items = scan(&http, "prefix=anna/&order=desc&page_size=2&values=true").await;
    let [binary, conflict, plain] = items.as_slice() else {
        panic!("{items:?}");
    };
    assert_eq!(binary["key_base64"], "YW5uYS//");
    assert_eq!(binary["value_base64"], "AA==");
    assert_eq!(conflict["values"].as_array().map(Vec::len), Some(2));
    assert_eq!(conflict["value"], Value::Null);
    assert_eq!(
        (&plain["key"], &plain["value"]),
        (&json!("anna/1"), &json!("one"))
    );
    let between = scan(&http, "order=asc&start=anna/2&end=bert/1").await;
    assert_eq!(
        between,
        [json!({"key": "anna/2"}), json!({"key_base64": "YW5uYS//"})]
    );

    let context = [("if-match", conflict["context"].as_str().expect("a context"))];
    let put = "PUT /v1/buckets/feed/keys/anna/2?require_first_primary=true";
    assert_eq!(http.send(put, &context, "2").await.json()["siblings"], 1);
    until("the bucket's keys are counted", async || {
        let described = http.ok("GET /v1/buckets/feed", "").await;
        let keys = described["bucket"]["usage"]["keys"].as_str();
        keys.is_some_and(|keys| keys != "0")
    })
    .await;
    harness.end().await;
}
