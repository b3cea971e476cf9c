//! A restore of more records than fit in one request, on real nodes.

use crate::harness::{Harness, putting, texts};
use futures_util::future::try_join_all;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

/// Two small requests and a larger one.
const RECORDS: u64 = 2_000;

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn every_owner_stores_every_record_without_a_request_for_each() {
    let source = Harness::stored_in(StorageEngine::Memory, 1).await;
    source
        .edit("bucket create notes --n 1 --ack buffered")
        .await;
    let node = source.node(0).await;
    let keys = Vec::from_iter((0..RECORDS).map(|number| number.to_string()));
    for chunk in keys.chunks(50) {
        try_join_all(
            chunk
                .iter()
                .map(|key| node.try_put(putting("notes", key, key))),
        )
        .await
        .expect("the puts");
    }
    let file = source.folder().join("notes.backup");
    let create = format!("backup create --out {}", file.display());
    source.run(0, &create).await.expect("a backup");

    let target = Harness::of(3).await;
    let nodes = target.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    target.all_agree().await;
    nodes[0].settles_with(3).await;
    let restore = format!("backup restore {}", file.display());
    let restored = target.run(0, &restore).await.expect("it is restored");
    assert_eq!(restored[0]["records"], RECORDS);
    for node in &nodes {
        assert_eq!(node.counter("storage_writes").await, RECORDS);
        // Each replica write asks the cache, and a batch does not.
        let writes = node.counter("cache_hits").await + node.counter("cache_misses").await;
        assert!(writes < RECORDS / 4, "{writes} replica writes");
    }
    assert_eq!(texts(&nodes[2].get("notes", "1999").await), ["1999"]);
    source.end().await;
    target.end().await;
}
