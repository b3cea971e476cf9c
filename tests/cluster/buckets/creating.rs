//! Thousands of buckets on a real cluster: a creation costs as much as the first, and none is lost with a process.
//!
//! `REJOIN_BUCKETS` says how many.

use crate::harness::{Harness, until};
use rejoin_sim::suite;
use rejoin_wire::proto::v1 as proto;
use std::time::Instant;

/// Enough for a catalog that is no longer written as a whole.
const BUCKETS: usize = 1_000;

async fn known(harness: &Harness, place: usize) -> usize {
    let node = harness.node(place).await;
    let mut buckets = node.connection.buckets();
    let asked = node
        .connection
        .request(proto::ListBucketsRequest::default());
    let listed = buckets.list(asked).await.expect("a list").into_inner();
    listed.buckets.len()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_thousand_buckets_are_there_again_after_a_kill_and_after_a_stop() {
    let count = std::env::var("REJOIN_BUCKETS").ok();
    let count = count.map_or(suite::size(BUCKETS), |count| {
        count.parse().expect("a number")
    });
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let began = Instant::now();
    for number in 0..count {
        let name = format!("bucket-{number}");
        node.create(&name, proto::Properties::default()).await;
    }
    println!("{count} buckets were created in {:?}", began.elapsed());
    // All that node 0 knows then is from its own disk.
    harness.cluster.isolate(0);
    harness.kill(0).await;
    harness.restart(0).await;
    assert_eq!(known(&harness, 0).await, count, "after a kill");
    let stopped = harness.cluster.stop_node(0).await.expect("it runs");
    assert!(stopped, "it stops well");
    harness.restart(0).await;
    assert_eq!(known(&harness, 0).await, count, "after a stop");
    harness.cluster.rejoin(0);
    until("the others have all of them", async || {
        known(&harness, 1).await == count && known(&harness, 2).await == count
    })
    .await;
    harness.end().await;
}
