//! Ordered scans, collections, watches of a prefix, and the usage of buckets.

use crate::harness::{Harness, Node, error_info, getting, putting, texts, until};
use crate::support::shared;
use bytes::Bytes;
use futures_util::StreamExt as _;
use rejoin_core::limits::scans::SCAN_EXAMINED_KEYS;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeSet;
use tonic::Status;

/// Writes under way at a time.
const AT_ONCE: usize = 16;

fn separated_by(separator: &str) -> proto::Properties {
    proto::Properties {
        collection_separator: separator.to_owned(),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    }
}

pub fn scanning(bucket: &str, prefix: &str) -> proto::ScanRequest {
    proto::ScanRequest {
        bucket: bucket.to_owned(),
        prefix: prefix.to_owned().into(),
        ..proto::ScanRequest::default()
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("text")
}

pub async fn page(node: &Node, request: proto::ScanRequest) -> Result<proto::ScanResponse, Status> {
    let request = node.connection.request(request);
    Ok(node.connection.kv().scan(request).await?.into_inner())
}

/// All pages, each from another node.
pub async fn pages(nodes: &[Node], mut request: proto::ScanRequest) -> Vec<Vec<proto::ScanItem>> {
    let mut pages = Vec::new();
    for node in nodes.iter().cycle() {
        let reply = page(node, request.clone()).await.expect("a page");
        assert!(reply.items.len() <= request.page_size.unwrap_or(100) as usize);
        pages.push(reply.items);
        if reply.next_page_token.is_empty() {
            break;
        }
        assert_ne!(reply.next_page_token, request.page_token, "no progress");
        request.page_token = reply.next_page_token;
    }
    pages
}

async fn keys(nodes: &[Node], request: proto::ScanRequest) -> Vec<String> {
    let items = pages(nodes, request).await.concat();
    items.iter().map(|item| text(&item.key)).collect()
}

/// Ten items in each of so many collections, and some keys around them.
fn feed(users: usize) -> BTreeSet<String> {
    let items = (0..users * 10).map(|number| format!("u{}/{:02}", number / 10, number % 10));
    let others = ["u1", "u1/", "u10", "/", "z"].map(str::to_owned);
    items.chain(others).collect()
}

/// Stores each key as its own value. The nodes take turns whatever the key, as with a client that knows nothing of collections.
async fn fill(nodes: &[Node], bucket: &str, keys: &BTreeSet<String>) {
    let puts = keys.iter().zip(nodes.iter().cycle());
    futures_util::stream::iter(puts)
        .for_each_concurrent(AT_ONCE, |(key, node)| async move {
            node.put(bucket, key, key).await;
        })
        .await;
}

/// Scans ranges inside and across collections, in both directions.
async fn assert_holds(nodes: &[Node], bucket: &str, stored: &BTreeSet<String>) {
    for (prefix, start, end, page_size) in [
        ("", "", "", 17),
        ("u1/", "", "", 4),
        ("u1", "", "", 100),
        ("u2/", "u2/03", "u2/08", 2),
        ("", "u0/07", "u2/02", 7),
        ("nobody/", "", "", 1),
        ("u1/", "v", "", 1),
    ] {
        let inside = stored.iter().filter(|key| {
            key.starts_with(prefix)
                && key.as_str() >= start
                && (end.is_empty() || key.as_str() < end)
        });
        let mut expected: Vec<String> = inside.cloned().collect();
        for descending in [false, true] {
            let request = proto::ScanRequest {
                start: start.into(),
                end: end.into(),
                descending,
                page_size: Some(page_size),
                ..scanning(bucket, prefix)
            };
            let items = pages(nodes, request.clone()).await.concat();
            let found: Vec<String> = items.iter().map(|item| text(&item.key)).collect();
            assert_eq!(found, expected, "{request:?}");
            assert!(items.iter().all(|item| item.values[0].value == item.key));
            expected.reverse();
        }
    }
}

async fn usage_becomes(node: &Node, bucket: &str, stored: &BTreeSet<String>) {
    let expected = proto::BucketUsage {
        keys: stored.len() as u64,
        bytes: stored.iter().map(|key| 2 * key.len() as u64).sum(),
    };
    until("each key is counted once", async || {
        let request = node.connection.request(proto::DescribeBucketRequest {
            bucket: bucket.to_owned(),
        });
        let described = node.connection.buckets().describe(request).await;
        let usage = described
            .ok()
            .and_then(|reply| reply.into_inner().bucket?.usage);
        usage == Some(expected) && node.status().await.usage.get(bucket) == Some(&expected)
    })
    .await;
}

#[tokio::test]
async fn keys_come_in_order_and_are_counted_with_and_without_collections() {
    let cluster = shared::cluster().await;
    let nodes = cluster.nodes().await;
    // The name has had a bucket with another placement before.
    nodes[0].create("feed", separated_by("0")).await;
    nodes[0].remove("feed").await;
    nodes[0].create("feed", separated_by("/")).await;
    nodes[0].create("flat", separated_by("")).await;
    cluster.all_agree().await;
    for (bucket, is_together) in [("feed", true), ("flat", false)] {
        let mut stored = feed(3);
        fill(&nodes, bucket, &stored).await;
        for key in ["u1/00", "u1/04", "u1/05", "u1/09", "z"] {
            nodes[1].delete(bucket, key, &Bytes::new()).await;
            stored.remove(key);
        }
        assert_holds(&nodes, bucket, &stored).await;
        usage_becomes(&nodes[2], bucket, &stored).await;
        let mut partitions = BTreeSet::new();
        for key in ["u1", "u1/01", "u1/02/more"] {
            partitions.insert(nodes[0].preference(bucket, key).await.partition);
        }
        assert_eq!(partitions.len() == 1, is_together, "{bucket}");
    }
    cluster.end().await;
}

#[tokio::test]
async fn an_item_is_what_a_get_returns_and_its_context_replaces_it() {
    let cluster = shared::cluster().await;
    let nodes = cluster.nodes().await;
    let latest_wins = proto::Properties {
        policy: proto::Policy::LastWriteWins.into(),
        merge_on_put: Some(false),
        ..separated_by("/")
    };
    nodes[0].create("latest", latest_wins).await;
    nodes[0].create("siblings", separated_by("/")).await;
    cluster.all_agree().await;
    for (bucket, values) in [("latest", 1), ("siblings", 2)] {
        nodes[0].put(bucket, "anna/1", "milk").await;
        nodes[1].put(bucket, "anna/1", "eggs").await;
        let expiring = proto::PutRequest {
            ttl_ms: Some(1),
            w: Some(3),
            ..putting(bucket, "anna/2", "gone")
        };
        nodes[0].try_put(expiring).await.expect("the put");
        until("the value expires", async || {
            nodes[2].get(bucket, "anna/2").await.values.is_empty()
        })
        .await;

        let items = pages(&nodes[2..], scanning(bucket, "anna/")).await.concat();
        let got = nodes[2].get(bucket, "anna/1").await;
        assert_eq!((items.len(), got.values.len()), (1, values));
        assert_eq!(
            (&items[0].values, &items[0].resolved),
            (&got.values, &got.resolved)
        );
        nodes[1]
            .put_after(bucket, "anna/1", "both", &items[0].context)
            .await;
        assert_eq!(nodes[0].get(bucket, "anna/1").await.siblings.len(), 1);

        let keys_only = proto::ScanRequest {
            keys_only: true,
            ..scanning(bucket, "")
        };
        let bare = proto::ScanItem {
            key: "anna/1".into(),
            ..proto::ScanItem::default()
        };
        assert_eq!(pages(&nodes[2..], keys_only).await.concat(), [bare]);
    }
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn bad_scans_and_separators_are_refused() {
    let cluster = shared::cluster().await;
    let node = cluster.node(0).await;
    node.create("feed", separated_by("/")).await;
    type Change = fn(&mut proto::ScanRequest);
    let changes: [(&str, Change); 7] = [
        ("NO_SUCH_BUCKET", |scan| scan.bucket = "nobody".to_owned()),
        ("BAD_NAME", |scan| scan.bucket = "feed~0~2f".to_owned()),
        ("BAD_PREFIX", |scan| scan.end = vec![b'x'; 4097].into()),
        ("BAD_PREFIX", |scan| {
            scan.start = "b".into();
            scan.end = "a".into();
        }),
        ("BAD_PAGE_SIZE", |scan| scan.page_size = Some(0)),
        ("BAD_PAGE_TOKEN", |scan| {
            scan.page_token = "not a token".into()
        }),
        ("BAD_QUORUM", |scan| scan.r = Some(4)),
    ];
    for (reason, change) in changes {
        let mut request = scanning("feed", "");
        change(&mut request);
        let status = page(&node, request).await.expect_err(reason);
        assert_eq!(error_info(&status).0, reason, "{status}");
    }

    let request = proto::CreateBucketRequest {
        bucket: "other".to_owned(),
        properties: Some(separated_by("-----")),
        allow_unlawful: false,
    };
    let update = async |separator| {
        let updated = node.update("feed", separated_by(separator), &["collection_separator"]);
        updated.await.map(drop)
    };
    let refusals = [
        update("").await,
        update(":").await,
        node.try_create(request).await.map(drop),
    ];
    for refusal in refusals {
        let status = refusal.expect_err("a bad separator");
        assert_eq!(error_info(&status).0, "BAD_PROPERTIES", "{status}");
    }
    let properties = node.properties("feed").await.expect("the bucket");
    assert_eq!(properties.collection_separator, "/");
    cluster.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_watch_reports_only_the_keys_with_its_prefix() {
    let cluster = shared::cluster().await;
    let node = cluster.node(0).await;
    node.create("feed", separated_by("/")).await;
    cluster.all_agree().await;
    let request = proto::WatchRequest {
        bucket: "feed".to_owned(),
        prefix: "anna/2".into(),
        ..proto::WatchRequest::default()
    };
    let watch = node.connection.kv().watch(request).await;
    let mut events = watch.expect("a watch").into_inner();
    // One collection has one shard, which reports its changes in order.
    for key in ["anna/1", "anna/3", "anna/21"] {
        node.put("feed", key, "post").await;
    }
    let key = loop {
        let event = events.message().await.expect("an event").expect("more");
        if let Some(proto::watch_response::Event::Changed(changed)) = event.event {
            break changed.key;
        }
    };
    assert_eq!(key, "anna/21");
    drop(events);
    cluster.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn collections_survive_a_join_a_restart_and_a_restore_on_both_engines() {
    let mut harness = Harness::with_spares(StorageEngine::Redb, 3, 1).await;
    let mut nodes = harness.nodes().await;
    let durable = proto::Properties {
        ack: proto::Ack::Durable.into(),
        ..separated_by("/")
    };
    nodes[0].create("feed", durable).await;
    harness.all_agree().await;
    let mut stored = feed(8);
    fill(&nodes, "feed", &stored).await;
    harness.restart(3).await;
    assert_holds(&nodes, "feed", &stored).await;
    nodes.push(harness.node(3).await);
    for node in &nodes {
        node.settles_with(4).await;
        node.reaches(3).await;
    }
    // One node of four owns no copy of a collection, and passes its writes on.
    let more = (0..8).map(|number| format!("u1/more-{number}")).collect();
    fill(&nodes, "feed", &more).await;
    stored.extend(more);
    assert_holds(&nodes, "feed", &stored).await;
    for node in &nodes {
        assert_eq!(texts(&node.get("feed", "u1/03").await), ["u1/03"]);
    }

    harness.kill(1).await;
    nodes.remove(1);
    assert_holds(&nodes, "feed", &stored).await;
    harness.restart(1).await;
    nodes.push(harness.node(1).await);
    for node in &nodes {
        node.reaches(3).await;
    }
    usage_becomes(&nodes[3], "feed", &stored).await;

    let file = harness.folder().join("feed.backup");
    let file = file.to_str().expect("a path in UTF-8");
    let backup = harness.run(0, &format!("backup create --out {file}")).await;
    backup.expect("a backup");
    // First into no bucket, then into buckets that place the keys in other ways.
    let other = Harness::of(3).await;
    let nodes = other.nodes().await;
    for separator in [None, Some(""), Some("1")] {
        if let Some(separator) = separator {
            nodes[0].remove("feed").await;
            nodes[0].create("feed", separated_by(separator)).await;
        }
        other.edit(&format!("backup restore {file}")).await;
        let properties = nodes[1].properties("feed").await.expect("the bucket");
        assert_eq!(properties.collection_separator, separator.unwrap_or("/"));
        assert_holds(&nodes, "feed", &stored).await;
        assert_eq!(texts(&nodes[1].get("feed", "u1/03").await), ["u1/03"]);
    }
    harness.end().await;
    other.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_page_is_bounded_across_tombstones_and_large_values() {
    let harness = Harness::of(1).await;
    let nodes = harness.nodes().await;
    let properties = proto::Properties {
        n: Some(1),
        ..separated_by("/")
    };
    let node = &nodes[0];
    node.create("feed", properties).await;
    let deletes = futures_util::stream::iter(0..SCAN_EXAMINED_KEYS * 5 / 4);
    deletes
        .for_each_concurrent(AT_ONCE, |number| async move {
            let request = node.connection.request(proto::DeleteRequest {
                bucket: "feed".to_owned(),
                key: format!("anna/m{number:05}").into(),
                ..proto::DeleteRequest::default()
            });
            let deleted = node.connection.kv().delete(request).await;
            deleted.expect("the delete");
        })
        .await;
    let large: Vec<String> = (0..7).map(|number| format!("ben/{number}")).collect();
    let value = "x".repeat(1_000_000);
    let puts = large.iter().map(|key| putting("feed", key, &value));
    for put in puts.chain(["anna/a", "anna/z"].map(|key| putting("feed", key, "live"))) {
        node.try_put(put).await.expect("the put");
    }

    for (descending, expected) in [(false, ["anna/a", "anna/z"]), (true, ["anna/z", "anna/a"])] {
        let request = proto::ScanRequest {
            descending,
            ..scanning("feed", "anna/")
        };
        let first = page(node, request.clone()).await.expect("a page");
        assert_eq!(first.items.len(), 1, "it ends among the tombstones");
        assert_eq!(keys(&nodes, request).await, expected);
    }
    let pages = pages(&nodes, scanning("feed", "b")).await;
    assert!(pages.iter().all(|page| page.len() <= 3), "4 MiB do not fit");
    let found: Vec<String> = pages.concat().iter().map(|item| text(&item.key)).collect();
    assert_eq!(found, large);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn items_go_through_the_resolver() {
    let cluster = shared::cluster().await;
    let nodes = cluster.nodes().await;
    let plugin = nodes[0].push_file("shopping-cart.wasm").await;
    nodes[0].create_resolved("carts", &plugin).await;
    cluster.all_agree().await;
    for key in ["anna", "ben"] {
        nodes[0].put("carts", key, r#"{"items":{"milk":1}}"#).await;
        nodes[1].put("carts", key, r#"{"items":{"eggs":2}}"#).await;
    }
    until("both carts are merged as a get merges them", async || {
        let items = pages(&nodes[..1], scanning("carts", "")).await.concat();
        let got = nodes[0].get("carts", "ben").await;
        items.len() == 2 && items[0].values.len() == 1 && items[1].values == got.values
    })
    .await;
    cluster.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn no_write_is_lost_if_two_sides_create_one_bucket_with_different_separators() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    harness.all_agree().await;
    harness.cluster.isolate(2);
    nodes[0].reaches(1).await;
    nodes[2].reaches(0).await;
    let mut stored = BTreeSet::new();
    for (node, separator, user) in [(&nodes[0], "", "anna"), (&nodes[2], "/", "ben")] {
        node.create("feed", separated_by(separator)).await;
        for key in (0..5).map(|number| format!("{user}/{number}")) {
            let put = proto::PutRequest {
                w: Some(1),
                ..putting("feed", &key, &key)
            };
            until("the put is stored", async || {
                node.try_put(put.clone()).await.is_ok()
            })
            .await;
            stored.insert(key);
        }
    }
    harness.cluster.rejoin(2);
    harness.all_connected().await;
    harness.all_agree().await;
    until("the keys of both sides are in the bucket", async || {
        let request = proto::ScanRequest {
            r: Some(3),
            ..scanning("feed", "")
        };
        let items = page(&nodes[1], request).await.unwrap_or_default().items;
        items
            .iter()
            .map(|item| text(&item.key))
            .eq(stored.iter().cloned())
    })
    .await;
    let got = nodes[2].try_get(getting("feed", "anna/3")).await;
    assert_eq!(texts(&got.expect("the get")), ["anna/3"]);
    harness.end().await;
}
