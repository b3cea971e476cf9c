//! What the tests of zones do with a cluster.

use crate::harness::{Harness, Node, converged, getting, putting, texts};
use rejoin_wire::proto::v1 as proto;

/// In three zones, `z1` has three of them: with two replicas per zone, one of its nodes is no primary of a key.
pub const NODES: usize = 7;
/// Options of `bucket create` and `bucket set`.
pub const LOCAL: &str = "--replicas-per-zone 2 --quorum local";

/// Enough keys for every node to own some.
pub fn keys() -> impl Iterator<Item = String> {
    (0..12).map(|number| format!("key-{number}"))
}

/// Stores each of the keys with its own name as the value.
pub async fn put_keys(node: &Node, bucket: &str) {
    for key in keys() {
        node.try_put(putting(bucket, &key, &key))
            .await
            .expect("the put");
    }
}

pub async fn assert_keys(node: &Node, bucket: &str) {
    for key in keys() {
        assert_eq!(read(node, bucket, &key).await, [key]);
    }
}

/// The values of a key, by its bucket's quorum.
pub async fn read(node: &Node, bucket: &str, key: &str) -> Vec<String> {
    texts(&node.try_get(getting(bucket, key)).await.expect("the get"))
}

/// The places of a key's primaries.
pub async fn primaries(harness: &Harness, bucket: &str, key: &str) -> Vec<usize> {
    let list = harness.node(0).await.preference(bucket, key).await;
    let place = |name: &String| {
        harness
            .cluster
            .names()
            .position(|known| known == name)
            .expect("a node")
    };
    list.nodes[..list.n as usize].iter().map(place).collect()
}

/// Waits until all primaries hold the same record, without a get that would repair them.
pub async fn replicated(harness: &Harness, bucket: &str, key: &str) -> proto::LocalRecordResponse {
    let mut nodes = Vec::new();
    for place in primaries(harness, bucket, key).await {
        nodes.push(harness.node(place).await);
    }
    converged(&nodes, bucket, key).await
}

pub fn cut(harness: &Harness, zone: &str) {
    for (inside, outside) in harness.cluster.border(zone) {
        harness.cluster.links().cut(inside, outside);
    }
}

pub fn heal(harness: &Harness, zone: &str) {
    for (inside, outside) in harness.cluster.border(zone) {
        harness.cluster.links().heal(inside, outside);
    }
}
