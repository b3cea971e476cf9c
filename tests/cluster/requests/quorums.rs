//! N, R and W: of the bucket, of the request, and what the replies say of them (Dynamo 4.5).

use crate::harness::{Harness, Node, getting, putting, texts, until};
use crate::support::shared;
use rejoin_wire::proto::v1 as proto;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_is_read_back_from_every_node() {
    let harness = shared::cluster().await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for (place, writer) in nodes.iter().enumerate() {
        let key = format!("from-{place}");
        let stored = writer.try_put(putting("notes", &key, "hello")).await;
        assert_eq!(stored.expect("the put").replicas_answered, 2);
        for reader in &nodes {
            let found = reader.try_get(getting("notes", &key)).await;
            let found = found.expect("the get");
            assert_eq!(texts(&found), ["hello"], "R + W > N: {key}");
            assert_eq!(found.replicas_answered, 2);
        }
    }
    harness.end().await;
}

#[tokio::test]
async fn ack_and_dw_of_a_request_replace_those_of_the_bucket() {
    let harness = shared::cluster().await;
    harness.edit("bucket create notes --w 3 --dw 1").await;
    let node = harness.node(1).await;
    for (ack, dw, durable) in [
        (proto::Ack::Unspecified, None, 1),
        (proto::Ack::Buffered, None, 0),
        (proto::Ack::Durable, None, 3),
        (proto::Ack::Buffered, Some(3), 3),
    ] {
        let put = proto::PutRequest {
            ack: ack.into(),
            dw,
            ..putting("notes", "key", "value")
        };
        let delete = proto::DeleteRequest {
            bucket: put.bucket.clone(),
            key: put.key.clone(),
            ack: ack.into(),
            dw,
            ..proto::DeleteRequest::default()
        };
        let stored = node.try_put(put).await.expect("the put");
        assert_eq!(stored.durable_answered, durable, "{ack:?}, dw = {dw:?}");
        let delete = node.connection.request(delete);
        let deleted = node.connection.kv().delete(delete).await;
        let deleted = deleted.expect("the delete").into_inner();
        assert_eq!(deleted.durable_answered, durable, "{ack:?}, dw = {dw:?}");
    }
    harness.end().await;
}

#[tokio::test]
async fn r_and_w_of_a_request_replace_those_of_the_bucket() {
    let harness = shared::cluster().await;
    let node = harness.node(1).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for asked in 1..=3 {
        let put = proto::PutRequest {
            w: Some(asked),
            ..putting("notes", "key", "value")
        };
        let stored = node.try_put(put).await.expect("the put");
        assert_eq!(stored.replicas_answered, asked, "w = {asked}");
        assert_eq!(stored.primaries_answered, asked, "w = {asked}");
        let get = proto::GetRequest {
            r: Some(asked),
            ..getting("notes", "key")
        };
        let found = node.try_get(get).await.expect("the get");
        assert_eq!(found.replicas_answered, asked, "r = {asked}");
        assert_eq!(found.primaries_answered, asked, "r = {asked}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_bucket_keeps_as_many_copies_as_its_n_on_the_first_of_the_preference_list() {
    let harness = Harness::without_fallbacks(3).await;
    let nodes = harness.nodes().await;
    for n in 1..=3u32 {
        let bucket = format!("copies-{n}");
        let properties = proto::Properties {
            n: Some(n),
            ..proto::Properties::default()
        };
        let created = nodes[0].create(&bucket, properties).await;
        assert_eq!(created.nodes_reached, 3);
        let described = created.bucket.and_then(|bucket| bucket.properties);
        let described = described.expect("every property");
        assert_eq!(
            (described.n(), described.r(), described.w()),
            (n, n.min(2), n.min(2))
        );
        let put = proto::PutRequest {
            w: Some(n),
            ..putting(&bucket, "key", "value")
        };
        let stored = nodes[0].try_put(put).await.expect("the put");
        assert_eq!(stored.replicas_answered, n);
        assert_eq!(
            holders(&nodes, &bucket).await,
            primaries(&nodes[0], &bucket).await
        );
    }
    harness.end().await;
}

/// The nodes that keep the primary copies of `key`, by name.
async fn primaries(node: &Node, bucket: &str) -> Vec<String> {
    let list = node.preference(bucket, "key").await;
    assert_eq!(list.nodes.len(), 3, "every node stands in the list");
    let mut primaries = list.nodes[..list.n as usize].to_vec();
    primaries.sort();
    primaries
}

/// The nodes that hold `key`, by name.
async fn holders(nodes: &[Node], bucket: &str) -> Vec<String> {
    let mut holders = Vec::new();
    for node in nodes {
        if !node.record(bucket, "key").await.siblings.is_empty() {
            holders.push(node.status().await.node);
        }
    }
    holders.sort();
    holders
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_put_through_a_node_that_keeps_no_copy_is_forwarded_to_a_primary() {
    let harness = Harness::without_fallbacks(5).await;
    let nodes = harness.nodes().await;
    for n in [1, 3] {
        let bucket = format!("few-{n}");
        let properties = proto::Properties {
            n: Some(n),
            ..proto::Properties::default()
        };
        nodes[0].create(&bucket, properties).await;
        harness.all_agree().await;
        for number in 0..10 {
            for (place, node) in nodes.iter().enumerate() {
                check_coordinator(node, &bucket, &format!("key-{number}-{place}")).await;
            }
        }
    }
    let mut forwards = 0;
    for node in &nodes {
        forwards += node.counter("forwards").await;
    }
    assert!(forwards > 0, "some node kept no copy of some key");
    harness.end().await;
}

/// Puts through `node`: a primary makes the dot, this very node if it is one, and any node reads it.
async fn check_coordinator(node: &Node, bucket: &str, key: &str) {
    let me = node.status().await.node;
    let list = node.preference(bucket, key).await;
    let primaries = &list.nodes[..list.n as usize];
    let stored = node.try_put(putting(bucket, key, "value")).await;
    let stored = stored.expect("the put");
    assert!(
        primaries.contains(&stored.coordinator),
        "{stored:?} of {primaries:?}"
    );
    assert!(
        !primaries.contains(&me) || stored.coordinator == me,
        "{stored:?} through {me}"
    );
    let found = node.try_get(getting(bucket, key)).await.expect("the get");
    assert_eq!(texts(&found), ["value"]);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn nodes_agree_on_ring_and_metadata() {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[2].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let expected = nodes[0].status().await;
    for node in &nodes[1..] {
        let status = node.status().await;
        assert_eq!(status.ring_hash, expected.ring_hash);
        assert_eq!(status.metadata_hash, expected.metadata_hash);
        assert_eq!(
            (status.storage.as_str(), status.durable_available),
            ("sled", true)
        );
    }
    harness.end().await;
}

/// Waits out a node that cannot say: only what is said counts here.
async fn is_found(node: &Node, bucket: &str, key: &str) -> bool {
    let mut found = None;
    until("a get is answered", async || {
        found = node.try_get(getting(bucket, key)).await.ok();
        found.is_some()
    })
    .await;
    found.is_some_and(|found| texts(&found) == ["first"])
}

async fn transition(node: &Node, bucket: &str) -> Option<proto::QuorumTransition> {
    let asked = proto::DescribeBucketRequest {
        bucket: bucket.to_owned(),
    };
    let asked = node.connection.request(asked);
    let reply = node.connection.buckets().describe(asked).await;
    let bucket = reply.expect("a bucket").into_inner().bucket;
    bucket.expect("a bucket").transition
}

#[tokio::test]
#[ignore = "long"]
async fn no_key_is_missed_while_n_is_raised_and_the_added_replicas_are_filled() {
    const KEYS: usize = 300;
    let harness = Harness::of(5).await;
    let nodes = harness.nodes().await;
    let keys: Vec<String> = (0..KEYS).map(|number| format!("key-{number}")).collect();
    let wide = proto::Properties {
        n: Some(3),
        ..proto::Properties::default()
    };
    for n in 1..=2 {
        let bucket = format!("from-{n}");
        let properties = proto::Properties {
            n: Some(n),
            ..proto::Properties::default()
        };
        nodes[0].create(&bucket, properties).await;
        harness.all_agree().await;
        for (place, key) in keys.iter().enumerate() {
            let stored = nodes[place % nodes.len()].try_put(putting(&bucket, key, "first"));
            stored.await.expect("the put");
        }
        let updated = nodes[0].update(&bucket, wide.clone(), &["n"]).await;
        updated.expect("the cluster is large enough");
        let mut missed = Vec::new();
        for key in &keys {
            for (place, node) in nodes.iter().enumerate() {
                if !is_found(node, &bucket, key).await {
                    missed.push(format!("{key} by node {place}"));
                }
            }
            let again = proto::PutRequest {
                condition: proto::Condition::IfAbsent.into(),
                ..putting(&bucket, key, "again")
            };
            let made = nodes[1].try_put(again).await;
            assert!(made.is_err(), "{key} was made over an acknowledged one");
        }
        assert_eq!(missed, Vec::<String>::new(), "{bucket}");
        harness.all_agree().await;
        until("the replicas are filled", async || {
            transition(&nodes[3], &bucket).await.is_none()
        })
        .await;
        for key in &keys {
            let list = nodes[0].preference(&bucket, key).await;
            assert_eq!(list.n, 3);
            for name in &list.nodes[..3] {
                let node = &nodes[node_named(&nodes, name).await];
                let record = node.record(&bucket, key).await;
                assert_eq!(record.siblings.len(), 1, "{bucket}/{key} on {name}");
            }
        }
    }
    harness.end().await;
}

async fn node_named(nodes: &[Node], name: &str) -> usize {
    for (place, node) in nodes.iter().enumerate() {
        if node.status().await.node == name {
            return place;
        }
    }
    panic!("no node is called {name}")
}
