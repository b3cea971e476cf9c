//! The Rust client's operations, scans and conditional writes, against a real cluster.
//!
//! The conformance script covers what all clients share, such as broken connections.

use crate::harness::{Harness, until};
use crate::support::shared;
use rejoin_client::{Client, Error, Options, UpdateOptions, Value, WatchEvent};
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::time::Duration;
use tokio::task::JoinSet;
use tracing::instrument::WithSubscriber as _;

pub async fn connect(harness: &Harness) -> Client {
    let names = harness.cluster.names().enumerate();
    let options = Options {
        addresses: names
            .map(|(index, name)| (name.to_owned(), harness.cluster.url(index)))
            .collect(),
        deadline: Duration::from_secs(10),
        ..Options::default()
    };
    let client = Client::with_options([harness.cluster.url(0)], options).await;
    client.expect("a client")
}

async fn create(harness: &Harness, bucket: &str, properties: proto::Properties) {
    harness.node(0).await.create(bucket, properties).await;
    harness.all_agree().await;
}

fn typed(data_type: &str) -> proto::Properties {
    proto::Properties {
        r#type: data_type.to_owned(),
        ..proto::Properties::default()
    }
}

fn reason<T: std::fmt::Debug>(outcome: Result<T, Error>) -> String {
    match outcome {
        Err(Error::Refused { reason, .. }) => reason,
        other => panic!("not refused: {other:?}"),
    }
}

fn plus_one(values: &[Value]) -> Result<String, Error> {
    assert!(values.len() <= 1, "siblings: {values:?}");
    let count = values.first().map_or(0, |value| {
        serde_json::from_slice::<u64>(&value.bytes).expect("a number")
    });
    Ok((count + 1).to_string())
}

#[tokio::test]
async fn counter_counts_once_and_its_view_is_never_put_back() {
    let cluster = shared::cluster().await;
    create(&cluster, "likes", typed("counter")).await;
    let client = connect(&cluster).await;
    let likes = client.counter("likes");
    assert_eq!(likes.get("post").await, Ok(0));
    assert_eq!(
        likes.increment("post").await.expect("applied").view,
        Some(1)
    );
    for is_replayed in [false, true] {
        let applied = likes
            .increment_by("post", 4)
            .request_id("once")
            .await
            .expect("applied");
        assert_eq!((applied.view, applied.is_replayed), (Some(5), is_replayed));
    }
    let unknown = likes.apply("post", &json!({"double": true})).await;
    assert_eq!(reason(unknown.map_err(Error::from)), "OPERATION_REFUSED");

    for key in ["post", "missing"] {
        assert_eq!(
            reason(likes.bucket().update(key, plus_one).await),
            "BUCKET_IS_TYPED"
        );
    }
    let session = client.session().bucket("likes");
    assert_eq!(reason(session.put("post", "1").await), "BUCKET_IS_TYPED");
    assert_eq!(reason(client.set("likes").get("post").await), "NO_VIEW");
    assert_eq!(likes.get("post").await, Ok(5));

    // The client still remembers a description with a type.
    cluster.node(0).await.remove("likes").await;
    create(&cluster, "likes", proto::Properties::default()).await;
    likes
        .bucket()
        .update("post", plus_one)
        .await
        .expect("the new bucket has no type");
    assert_eq!(reason(likes.get("post").await), "NO_VIEW");
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn eight_clients_that_update_one_key_lose_nothing() {
    let cluster = shared::cluster().await;
    create(&cluster, "counts", proto::Properties::default()).await;
    let mut writers = JoinSet::new();
    for _ in 0..8 {
        let counts = connect(&cluster).await.bucket("counts");
        writers.spawn(async move {
            for _ in 0..5 {
                let updated = counts
                    .update_with("n", UpdateOptions::default(), plus_one)
                    .await;
                assert!(!updated.expect("the update").is_unconditional);
            }
        });
    }
    writers.join_all().await;
    let read = connect(&cluster)
        .await
        .bucket("counts")
        .get("n")
        .await
        .expect("the get");
    assert_eq!(read.found.one().expect("one value").bytes, "40");
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn requests_for_a_collection_go_straight_to_its_replica() {
    let cluster = shared::cluster().await;
    let properties = proto::Properties {
        n: Some(1),
        collection_separator: "::".to_owned(),
        ..proto::Properties::default()
    };
    create(&cluster, "feed", properties).await;
    let feed = connect(&cluster).await.bucket("feed");
    let owner = cluster
        .node(0)
        .await
        .preference("feed", "anna::0")
        .await
        .nodes
        .remove(0);
    let owner = cluster
        .cluster
        .names()
        .position(|name| name == owner)
        .expect("a member");
    for number in 0..10 {
        let written = feed
            .put(format!("anna::{number}::x"), number.to_string())
            .await;
        assert_eq!(written.expect("the put").asked, cluster.cluster.url(owner));
    }
    let mut newest = feed
        .scan("anna::")
        .end("anna::9")
        .reverse()
        .limit(3)
        .page_size(2);
    let mut values = Vec::new();
    while let Some(item) = newest.next().await.expect("a page") {
        values.push(item.found.one().expect("one value").bytes.clone());
    }
    assert_eq!(values, ["8", "7", "6"]);
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn more_watches_than_a_connection_takes_block_no_request() {
    let cluster = shared::cluster().await;
    create(&cluster, "watched", proto::Properties::default()).await;
    let client = connect(&cluster).await;
    let mut watches = Vec::new();
    for _ in 0..70 {
        watches.push(client.watch_prefix("watched", "a/").await.expect("a watch"));
    }
    for key in ["b/1", "a/1"] {
        client
            .bucket("watched")
            .put(key, "v")
            .await
            .expect("the put");
    }
    for mut watch in watches {
        // A resync stands for the changes at a node that was slow to be followed.
        if let WatchEvent::Changed { key, .. } = watch.next().await.expect("an event") {
            assert_eq!(key, "a/1");
        }
    }
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_float_that_was_read_from_a_set_removes_its_member() {
    let harness = shared::cluster().await;
    create(&harness, "scores", typed("set")).await;
    let scores = connect(&harness).await.set("scores");
    let score = 0.923_882_912_051_078_5;
    scores.add("k", [score]).await.expect("it is added");
    let read = scores.get("k").await.expect("the members");
    assert_eq!(read, [json!(score)]);
    scores.remove("k", read).await.expect("it is removed");
    assert_eq!(scores.size("k").await.expect("the size"), 0);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn unlawful_script_is_pushed_with_warnings_and_bound_only_on_request() {
    let cluster = shared::cluster().await;
    let client = connect(&cluster).await;
    let log = tempfile::NamedTempFile::new().expect("a file");
    let logger = tracing_subscriber::fmt().with_writer(log.reopen().expect("the log"));
    // With only one dispatcher, `tracing` disables for all threads an event that another test reaches first.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let logged = || std::fs::read_to_string(log.path()).expect("the log");
    async {
        let source = include_str!("../../../clients/conformance/append.js");
        let plugin = client
            .push_script("append.js", source)
            .await
            .expect("pushed");
        assert_eq!(plugin.name, "append");
        assert_eq!(plugin.law_check.map(|check| check.grade), Some(0));
        assert!(logged().contains("fetch is not available"), "{}", logged());

        let properties = proto::Properties {
            resolver: Some(proto::Binding {
                plugin: plugin.digest,
                ..proto::Binding::default()
            }),
            ..proto::Properties::default()
        };
        let refused = client.create_bucket("lists", properties).await;
        let refusal = refused.expect_err("it is unlawful").to_string();
        assert!(refusal.contains("not commutative"), "{refusal}");
        cluster
            .edit("bucket create lists --resolver append --allow-unlawful")
            .await;

        let put = |key| {
            client
                .bucket("lists")
                .put(key, r#"{"items": [], "title": "new"}"#)
        };
        // A busy node skips this warning.
        let mut keys = (0..).map(|number| number.to_string());
        until("the details have the warning", async || {
            let detailed = put(keys.next().unwrap())
                .with_details()
                .await
                .expect("stored");
            detailed.warnings.concat().contains("title")
        })
        .await;
        assert!(!logged().contains("title"), "{}", logged());
        until("the log has the warning", async || {
            put(keys.next().unwrap()).await.expect("stored");
            logged().contains("title")
        })
        .await;
    }
    .with_subscriber(logger.finish())
    .await;
    cluster.end().await;
}
