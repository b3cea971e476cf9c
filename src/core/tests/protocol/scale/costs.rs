//! What gossip costs as a cluster grows. With `--nocapture`, each size prints its row of the table in `docs/scale.md`.
//!
//! Invariant: the same bounds hold at every size, in virtual time.

use super::cluster::{Cluster, ZONES, name};
use super::{SPREAD_MS_MAX, create_bucket, has_bucket, is_settled_at};

const MESSAGES_PER_SECOND_MAX: u64 = 20;
const JOIN_BYTES_PER_MEMBER_MAX: u64 = 100_000;

#[test]
fn bounds_hold_at_10_members() {
    measure(10, 256);
}

#[test]
fn bounds_hold_at_30_members() {
    measure(30, 256);
}

#[test]
fn bounds_hold_at_100_members() {
    measure(100, 1024);
}

#[test]
#[ignore = "long"]
fn bounds_hold_at_300_members() {
    measure(300, 2048);
}

#[test]
#[ignore = "long"]
fn bounds_hold_at_1000_members() {
    measure(1000, 4096);
}

#[test]
#[ignore = "long"]
fn bounds_hold_at_2000_members() {
    measure(2000, 8192);
}

fn measure(members: usize, partitions: u16) {
    let mut cluster = Cluster::new(members - 1, partitions, 1);
    let (_, idle_peak) = message_rates(&mut cluster, 5);

    cluster.add_newcomer();
    while cluster.snapshot(0).placement.version() < 2 {
        assert!(
            cluster.network.now_ms < 60_000,
            "the newcomer was not let in"
        );
        cluster.run_for(10);
    }
    let change_ms = cluster.run_until(SPREAD_MS_MAX, |node| {
        node.membership.snapshot().placement.version() == 2
    });
    let join_ms = change_ms + cluster.run_until(120_000, |node| is_settled_at(node, 2));
    cluster.run_until(120_000, |node| {
        node.membership.snapshot().placement.is_agreed()
    });
    cluster.run_for(2_000);
    let join_bytes = cluster
        .take_sent()
        .iter()
        .map(|sent| sent.bytes)
        .sum::<u64>()
        / members as u64;
    println!("a join among {members} members took {join_ms} ms and {join_bytes} bytes each");

    let down = members / 2;
    cluster.nodes[down].is_down = true;
    for node in &mut cluster.nodes {
        node.membership
            .on_suspects(cluster.network.now(), vec![(name(down), 0)]);
    }
    let (down_mean, down_peak) = message_rates(&mut cluster, 30);
    let now = cluster.network.now();
    cluster.run_until(0, |node| {
        node.membership.suspected(now)[&name(down)].len() > 1
    });

    for node in cluster.nodes.iter_mut().step_by(ZONES) {
        node.side = true;
    }
    create_bucket(&mut cluster, 0, "carts");
    cluster.run_for(3_000);
    cluster.nodes.iter_mut().for_each(|node| node.side = false);
    let heal_ms = cluster.run_until(SPREAD_MS_MAX, |node| has_bucket(node, "carts"));

    let [change_s, heal_s, join_s, join_kb] =
        [change_ms, heal_ms, join_ms, join_bytes].map(|value| value as f64 / 1e3);
    println!(
        "| {members} | {partitions} | {idle_peak} | {down_mean:.1} | {down_peak} | {change_s:.2} | {heal_s:.2} | {join_s:.1} | {join_kb:.1} |"
    );
    assert!(idle_peak.max(down_peak) <= MESSAGES_PER_SECOND_MAX);
    assert!(join_bytes <= JOIN_BYTES_PER_MEMBER_MAX);
}

/// The messages that a node sends in a second: the mean, and the most of any node in any second.
fn message_rates(cluster: &mut Cluster, seconds: u64) -> (f64, u64) {
    cluster.take_sent();
    let mut counts = Vec::new();
    for _ in 0..seconds {
        cluster.run_with_shards(1);
        counts.extend(cluster.take_sent().iter().map(|sent| sent.messages));
    }
    let mean = counts.iter().sum::<u64>() as f64 / counts.len() as f64;
    (mean, counts.into_iter().max().unwrap_or(0))
}
