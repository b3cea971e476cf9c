//! What a put without a time to live does to the expiry of a typed key.

use crate::harness::{Node, getting, putting, until};
use crate::requests::batches::put_batch;
use crate::support::http_client::Http;
use crate::support::shared;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use rejoin_wire::proto::v1 as proto;
use serde_json::json;
use std::time::{Duration, UNIX_EPOCH};

/// One replica, so that all nodes but one forward a put.
const CREATE: &str = "bucket create hits --type counter --n 1 --resolver-limit wall=2s";
const HOUR_MS: u64 = 3_600_000;

fn wall_ms() -> u64 {
    UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as u64
}

async fn increment(node: &Node, key: &str) {
    let request = proto::ApplyRequest {
        bucket: "hits".to_owned(),
        key: key.to_owned().into(),
        operation: r#"{"increment":1}"#.into(),
        ..proto::ApplyRequest::default()
    };
    let connection = &node.connection;
    let applied = connection.kv().apply(connection.request(request)).await;
    applied.expect("the operation");
}

/// A state that adds 1 to any other, as a keystroke adds to a document.
async fn edit(node: &Node) -> Bytes {
    let donor = format!("donor-{}", rand::random::<u64>());
    let mut state = None;
    // On a busy machine, the donor can expire before it is read.
    until("the donor is read", async || {
        increment(node, &donor).await;
        let raw = proto::GetRequest {
            raw: true,
            ..getting("hits", &donor)
        };
        state = node.try_get(raw).await.expect("the get").values.pop();
        state.is_some()
    })
    .await;
    state.expect("a state").value
}

async fn putting_edit(node: &Node, key: &str) -> proto::PutRequest {
    proto::PutRequest {
        value: edit(node).await,
        ..putting("hits", key, "")
    }
}

async fn shown(node: &Node, key: &str) -> Option<proto::Value> {
    let found = node.try_get(getting("hits", key)).await;
    found.expect("the get").values.pop()
}

async fn expiry(node: &Node) -> Option<u64> {
    shown(node, "k").await.expect("a value").expires_at_ms
}

#[tokio::test]
async fn typed_key_that_is_put_to_outlives_the_buckets_time_to_live() {
    const TTL_MS: u64 = 1_500;
    let harness = shared::cluster().await;
    harness.edit(&format!("{CREATE} --ttl {TTL_MS}ms")).await;
    let node = harness.node(0).await;
    let mut key = String::new();
    until("a key is edited without a long pause", async || {
        key = rand::random::<u64>().to_string();
        let mut first_expiry_ms = None;
        let mut renewed_ms = wall_ms();
        for edits in 1.. {
            let put = putting_edit(&node, &key).await;
            let sent_ms = wall_ms();
            node.try_put(put).await.expect("the put");
            let view = shown(&node, &key).await;
            if wall_ms() >= renewed_ms + TTL_MS {
                return false; // The machine has stalled, so the key may rightly be gone.
            }
            let view = view.expect("the key is alive");
            assert_eq!(view.value, edits.to_string(), "earlier edits are gone");
            if sent_ms > *first_expiry_ms.get_or_insert(wall_ms() + TTL_MS) {
                break;
            }
            renewed_ms = sent_ms;
            tokio::time::sleep(Duration::from_millis(TTL_MS / 10)).await;
        }
        true
    })
    .await;
    until("the key expires once it is left alone", async || {
        shown(&node, &key).await.is_none()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
async fn only_a_clients_put_extends_the_expiry_and_none_shortens_it() {
    let harness = shared::cluster().await;
    harness.edit(&format!("{CREATE} --ttl 1h")).await;
    let file = tempfile::NamedTempFile::new().expect("a file");
    for (place, node) in harness.nodes().await.iter().enumerate() {
        let put = async |ttl_ms, keep_expiry| {
            let request = proto::PutRequest {
                ttl_ms,
                keep_expiry,
                ..putting_edit(node, "k").await
            };
            node.try_put(request).await.expect("the put");
            expiry(node).await
        };
        for ttl_ms in [0, 2 * HOUR_MS] {
            let longer = put(Some(ttl_ms), false).await;
            assert_eq!(put(None, false).await, longer);
        }

        let short = put(Some(HOUR_MS / 2), true).await;
        assert!(short.is_some_and(|at_ms| at_ms <= wall_ms() + HOUR_MS / 2));
        assert_eq!(put(None, true).await, short);
        increment(node, "k").await;
        assert_eq!(expiry(node).await, short);
        for expires_at_ms in [None, Some(wall_ms() + HOUR_MS / 4)] {
            let state = BASE64_STANDARD.encode(edit(node).await);
            let mut record = json!({"key": "k", "type": "counter", "state_base64": state});
            if let Some(at_ms) = expires_at_ms {
                record["expires_at_ms"] = at_ms.into();
            }
            std::fs::write(&file, record.to_string()).expect("it is written");
            let before = shown(node, "k").await.expect("a value");
            let import = format!("import hits {}", file.path().display());
            harness.run(place, &import).await.expect("the import");
            let after = shown(node, "k").await.expect("a value");
            assert_ne!(after.value, before.value);
            assert_eq!(after.expires_at_ms, short);
        }

        for way in ["put", "batch", "http"] {
            put(Some(HOUR_MS / 2), false).await;
            let request = putting_edit(node, "k").await;
            let sent_ms = wall_ms();
            match way {
                "put" => drop(node.try_put(request).await.expect("the put")),
                "batch" => drop(put_batch(node, vec![request]).await),
                _ => {
                    let http = Http::at(harness.cluster.url(place));
                    http.ok("PUT /v1/buckets/hits/keys/k", request.value).await;
                }
            }
            let from_ms = expiry(node).await.expect("an expiry") - HOUR_MS;
            assert!((sent_ms..=wall_ms()).contains(&from_ms), "{way}");
        }
    }
    harness.end().await;
}

#[tokio::test]
async fn bucket_can_keep_the_expiry_on_a_put() {
    let harness = shared::cluster().await;
    harness
        .edit(&format!("{CREATE} --ttl 30m --keep-expiry true"))
        .await;
    let node = harness.node(1).await;
    let put = async || {
        let request = putting_edit(&node, "k").await;
        node.try_put(request).await.expect("the put");
        expiry(&node).await.expect("an expiry")
    };
    let first = put().await;
    // A change of another property leaves this one as it is.
    harness.edit("bucket set hits --ttl 1h").await;
    assert_eq!(put().await, first);
    let described = harness.run(2, "bucket describe hits").await;
    assert_eq!(described.expect("the bucket")[0]["keep_expiry"], true);
    harness.edit("bucket set hits --reset keep-expiry").await;
    assert!(put().await >= first + HOUR_MS / 2);

    let untyped = harness.run(0, "bucket create notes --keep-expiry true");
    let refusal = untyped.await.expect_err("it needs a type");
    assert!(refusal.contains("has no type"), "{refusal}");
    harness.end().await;
}
