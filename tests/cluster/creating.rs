//! Thousands of buckets on a real cluster: a creation costs as much as the first, and none is lost with a process.
//!
//! `REJOIN_BUCKETS` says how many.

use super::stage::{Stage, until};
use rejoin_wire::proto::v1 as proto;
use std::time::Instant;

/// Enough for a catalog that is no longer written as a whole.
const BUCKETS: usize = 1_000;

async fn known(stage: &Stage, place: usize) -> usize {
    let node = stage.node(place).await;
    let mut buckets = node.connection.buckets();
    let asked = node
        .connection
        .request(proto::ListBucketsRequest::default());
    let listed = buckets.list(asked).await.expect("a list").into_inner();
    listed.buckets.len()
}

#[tokio::test]
async fn a_thousand_buckets_are_there_again_after_a_kill_and_after_a_stop() {
    let count = std::env::var("REJOIN_BUCKETS").ok();
    let count = count.map_or(BUCKETS, |count| count.parse().expect("a number"));
    let mut stage = Stage::of(3).await;
    let node = stage.node(0).await;
    let began = Instant::now();
    for number in 0..count {
        let name = format!("bucket-{number}");
        node.create(&name, proto::Properties::default()).await;
    }
    println!("{count} buckets were created in {:?}", began.elapsed());
    // All that node 0 knows then is from its own disk.
    stage.cluster.isolate(0);
    stage.kill(0).await;
    stage.restart(0).await;
    assert_eq!(known(&stage, 0).await, count, "after a kill");
    let stopped = stage.cluster.stop_node(0).await.expect("it runs");
    assert!(stopped, "it stops well");
    stage.restart(0).await;
    assert_eq!(known(&stage, 0).await, count, "after a stop");
    stage.cluster.rejoin(0);
    until("the others have all of them", async || {
        known(&stage, 1).await == count && known(&stage, 2).await == count
    })
    .await;
    stage.end().await;
}
