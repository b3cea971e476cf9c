//! A node that has to fetch or compile a validator fails no write meanwhile.

use crate::harness::{Harness, bound, most_time, putting};
use crate::node::probes::says;
use futures_util::future::join_all;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

/// Each node is the first primary of some of these keys.
const KEYS: usize = 16;

async fn validated(nodes: usize) -> Harness {
    let settings = [("REJOIN_NATIVE_CACHE", "/dev/null")];
    let harness = Harness::with_settings(StorageEngine::Sled, nodes, 0, &settings).await;
    let node = harness.node(0).await;
    let digest = node.push_file("cart-validator.wasm").await;
    let properties = proto::Properties {
        n: Some(nodes as u32),
        validator: Some(bound(&digest)),
        validator_limits: most_time(),
        ..proto::Properties::default()
    };
    node.create("carts", properties).await;
    harness.all_agree().await;
    harness
}

/// As after an upgrade, whose engine cannot run the old native code.
async fn restart_without_native_code(harness: &mut Harness) {
    harness.cluster.stop_node(0).await.expect("it stops");
    std::fs::remove_dir_all(harness.cluster.folder(0).join("plugins/native")).unwrap();
    harness.cluster.start_node(0).await.expect("it starts");
    harness.all_connected().await;
}

/// Every other one has a request id, and so goes to its key's first primary.
async fn all_writes_succeed(harness: &Harness, round: &str) {
    let node = harness.node(0).await;
    let puts = (0..KEYS).map(|number| {
        let key = format!("{round}-{number}");
        node.try_put(proto::PutRequest {
            request_id: key.repeat(number % 2).into(),
            ..putting("carts", &key, r#"{"items": {}}"#)
        })
    });
    for outcome in join_all(puts).await {
        outcome.expect(round);
    }
}

async fn is_ready_only_with_its_plugin(harness: &Harness) {
    says(harness.cluster.metrics(0).unwrap(), "/readyz", "ready").await;
    assert!(harness.node(0).await.plugins().await[0].is_ready);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn upgraded_or_wiped_node_passes_writes_on() {
    let mut harness = validated(3).await;
    restart_without_native_code(&mut harness).await;
    tokio::join!(
        all_writes_succeed(&harness, "upgraded"),
        is_ready_only_with_its_plugin(&harness)
    );
    harness.wipe(0).await;
    harness.cluster.start_node(0).await.expect("it starts");
    harness.all_connected().await;
    harness.all_agree().await;
    tokio::join!(
        all_writes_succeed(&harness, "wiped"),
        is_ready_only_with_its_plugin(&harness)
    );
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn lone_node_lets_writes_wait() {
    let mut harness = validated(1).await;
    restart_without_native_code(&mut harness).await;
    all_writes_succeed(&harness, "alone").await;
    harness.end().await;
}
