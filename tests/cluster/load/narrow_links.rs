//! A key that takes longer to cross a link than a message lives: it crosses once, and small requests pass it.

use crate::harness::{Harness, Node, putting, until};
use rejoin_server::config::StorageEngine;
use rejoin_testkit::proxy::Flow;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;

/// 1 Mbit/s, at which the key takes 13 s.
const BYTES_PER_SECOND: usize = 125_000;
const SIBLINGS: usize = 2;
const KEY_BYTES: usize = 1_600_000;

/// Waits until the second node has the large key, and writes small ones to both nodes meanwhile.
async fn crosses_once(harness: &Harness, sender: &Node, way: &str) {
    let links = harness.cluster.links();
    let before = links.bytes_between(0, 1);
    let carried = || (links.bytes_between(0, 1) - before) as usize;
    let receiver = harness.node(1).await;
    until("the bucket is known", async || {
        receiver.knows_bucket("notes").await
    })
    .await;
    let mut passed = 0;
    until(way, async || {
        let began = carried();
        assert!(began < KEY_BYTES * 3 / 2, "{way}: {began} bytes");
        let small = proto::PutRequest {
            w: Some(2),
            pw: Some(2),
            ..putting("notes", &format!("{way} {began}"), "small")
        };
        let is_stored = sender.try_put(small).await.is_ok();
        passed += usize::from(is_stored && began > KEY_BYTES / 8 && carried() < KEY_BYTES);
        tokio::time::sleep(Duration::from_millis(200)).await; // Keeps their share of the bytes small.
        receiver.record("notes", "large").await.siblings.len() == SIBLINGS
    })
    .await;
    assert!(passed > 0, "{way}: no small put passed the large key");
}

#[tokio::test]
#[ignore = "long"]
async fn large_key_crosses_a_narrow_link_once_as_a_hint_and_in_a_refill() {
    let settings = [("REJOIN_ANTI_ENTROPY_INTERVAL", "0")];
    let mut harness = Harness::with_settings(StorageEngine::Sled, 2, 0, &settings).await;
    let sender = harness.node(0).await;
    sender.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    harness.cluster.links().cut(0, 1);
    sender.reaches(0).await;
    for _ in 0..SIBLINGS {
        let value: String = (0..KEY_BYTES / SIBLINGS / 32)
            .map(|_| hex::encode(rand::random::<u128>().to_le_bytes()))
            .collect();
        let put = proto::PutRequest {
            w: Some(1),
            ..putting("notes", "large", &value)
        };
        sender.try_put(put).await.expect("one copy is enough");
    }
    until("a hint is kept", async || {
        sender.counter("hints_pending").await > 0
    })
    .await;

    harness
        .cluster
        .links()
        .set_flow(0, 1, Flow::Narrow(BYTES_PER_SECOND));
    harness.cluster.links().heal(0, 1);
    crosses_once(&harness, &sender, "the hint arrives").await;
    until("no hint is left", async || {
        sender.counter("hints_pending").await == 0
    })
    .await;

    harness.wipe(1).await;
    harness.restart(1).await;
    crosses_once(&harness, &sender, "the refill arrives").await;
    harness.end().await;
}
