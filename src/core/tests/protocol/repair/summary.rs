//! A clean restart reads no records.

use super::cluster::{Cluster, key, node};
use super::upkeep::{live, write};
use super::{filled, keys};
use bytes::Bytes;
use rejoin_core::bucket::removed::RemovedBuckets;
use rejoin_core::bucket::{BucketTable, Policy, Properties};
use rejoin_core::limits::SCRUB_INTERVAL_MS;
use rejoin_core::machine::event::Event;
use rejoin_core::names::Millis;
use rejoin_core::repair::hash_trees::HashTrees;
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::listing::Slice;
use rejoin_core::ring::partition::PartitionId;

const KEYS: usize = 1_500;

fn with_trees(partitions: u16) -> Cluster {
    let mut cluster = filled(&["a", "b", "c"], partitions, &keys(KEYS));
    cluster.put("b", &keys(2)[1], "a sibling");
    reads_of_a_round(&mut cluster);
    cluster
}

fn reads_of_a_round(cluster: &mut Cluster) -> usize {
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(5_000);
    cluster.disk(&node("a")).borrow().records_read.take()
}

fn summary(cluster: &mut Cluster) -> Bytes {
    cluster.machine_mut(&node("a")).summary()
}

/// Returns how many records `a` reads from its start to the end of a round.
fn restart(cluster: &mut Cluster, before_the_buckets: impl FnOnce(&mut Cluster)) -> usize {
    let summary = summary(cluster);
    start_from(cluster, summary, before_the_buckets)
}

fn start_from(
    cluster: &mut Cluster,
    summary: Bytes,
    before_the_buckets: impl FnOnce(&mut Cluster),
) -> usize {
    cluster.start_ignorant("a");
    cluster
        .machine_mut(&node("a"))
        .resume_from(summary)
        .expect("it is whole");
    before_the_buckets(cluster);
    cluster.tell_buckets("a");
    reads_of_a_round(cluster)
}

#[test]
fn trees_counts_and_conflicts_survive_restarts_and_follow_later_writes() {
    let mut cluster = with_trees(2);
    for round in 0..3 {
        let reads = restart(&mut cluster, |_| {});
        assert!(reads < 20, "{reads}");
        let fresh = key("notes", &format!("fresh-{round}"));
        cluster.put_to_one(&fresh, "value");
        reads_of_a_round(&mut cluster);
        reads_of_a_round(&mut cluster);
        cluster.check_settled(&[fresh]);
    }
    let derived = |cluster: &Cluster| {
        (
            cluster.machine(&node("a")).usage(),
            cluster.machine(&node("a")).conflicts(),
        )
    };
    let resumed = derived(&cluster);
    assert_eq!(resumed.1.values().sum::<u64>(), 1);
    cluster.start("a");
    assert!(reads_of_a_round(&mut cluster) > KEYS);
    assert_eq!(resumed, derived(&cluster));
}

/// If this fails because trees or counts have a new meaning, the summary needs a new format number.
#[test]
fn golden_summary_matches_the_trees_of_the_peers() {
    let mut cluster = with_trees(1);
    let usage = cluster.machine(&node("a")).usage();
    let golden = Bytes::from_static(include_bytes!("summary-1.bin"));
    let reads = start_from(&mut cluster, golden, |_| {});
    assert!(reads < 20, "{reads}");
    assert_eq!(cluster.machine(&node("a")).usage(), usage);
}

#[test]
fn summary_that_does_not_fit_is_not_used() {
    let changes: [fn(&mut Cluster); 3] = [
        |cluster| assert!(cluster.put("b", &key("notes", "early"), "value")),
        |cluster| cluster.edit("notes", |bucket| bucket.retention.merges += 1),
        |cluster| {
            let settings = RepairSettings {
                share: ShardShare {
                    shard: 0,
                    shards: 2,
                },
                ..RepairSettings::default()
            };
            cluster.step(&node("a"), Event::Settings(settings));
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let reads = restart(&mut with_trees(2), change);
        // One of two shards has about half of the keys, and its two walks may share their reads.
        let least = if number == 2 { KEYS / 3 } else { KEYS / 2 };
        assert!(reads > least, "change {number}: {reads}");
    }
}

#[test]
fn record_that_arrives_before_the_buckets_is_counted() {
    let mut cluster = with_trees(2);
    restart(&mut cluster, |cluster| {
        write(cluster, &node("a"), None, &key("notes", "early"), &live())
    });
    let counted: u64 = cluster
        .machine(&node("a"))
        .usage()
        .values()
        .map(|usage| usage.records)
        .sum();
    assert_eq!(counted as usize, cluster.stored("a"));
    assert!(cluster.has(&node("a"), &key("notes", "early")));
}

#[test]
fn stop_during_the_first_walk_saves_no_counts() {
    let mut cluster = with_trees(2);
    let usage = cluster.machine(&node("a")).usage();
    cluster.start("a");
    restart(&mut cluster, |_| {});
    assert_eq!(cluster.machine(&node("a")).usage(), usage);
}

#[test]
fn truncated_summary_is_refused() {
    let mut cluster = with_trees(1);
    let summary = summary(&mut cluster);
    let machine = cluster.machine_mut(&node("a"));
    assert!((0..summary.len()).all(|end| machine.resume_from(summary.slice(..end)).is_err()));
}

#[test]
fn trees_do_not_expire_while_a_node_runs_or_is_stopped() {
    let mut cluster = with_trees(2);
    let wait = |cluster: &mut Cluster| cluster.sim.now_ms += 2 * SCRUB_INTERVAL_MS;
    wait(&mut cluster);
    let reads = reads_of_a_round(&mut cluster) + restart(&mut cluster, wait);
    assert!(reads < 20, "{reads}");
}

/// `notes` also has a key with more merges than the default retention keeps. Its successor shares its trees.
fn with_notes_removed() -> Cluster {
    let mut cluster = with_trees(4);
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::LastWriteWins;
        bucket.merge_on_put = true;
        bucket.retention.merges = 6;
    });
    for _ in 0..8 {
        cluster.put("a", &key("notes", "merged"), "again");
        cluster.run(10);
    }
    let machine = cluster.machine_mut(&node("a"));
    let (_, merges) = machine.inspect(&key("notes", "merged")).expect("it reads");
    assert_eq!(merges.len(), 6);
    reads_of_a_round(&mut cluster);
    cluster.remove_notes(true);
    for name in ["a", "b", "c"] {
        cluster.tell_buckets(name);
    }
    cluster
}

/// The others build their trees anew, so any error in those of `a` makes it list its keys.
fn assert_true_trees(cluster: &mut Cluster) {
    cluster.start("b");
    cluster.start("c");
    let reads = reads_of_a_round(cluster);
    assert!(reads < 20, "{reads}");
}

#[test]
fn removing_a_bucket_reads_only_its_own_records() {
    let mut cluster = with_notes_removed();
    cluster.run(10_000);
    let reads = reads_of_a_round(&mut cluster);
    let cleared = cluster
        .machine(&node("a"))
        .activity()
        .copies
        .records_cleared;
    assert!(reads < cleared as usize + 50, "{reads} for {cleared}");
    assert_true_trees(&mut cluster);
}

#[test]
fn trees_that_are_compared_or_saved_before_a_bucket_is_cleared_are_true() {
    let mut cluster = with_notes_removed();
    reads_of_a_round(&mut cluster);
    assert_true_trees(&mut cluster);

    let mut cluster = with_notes_removed();
    restart(&mut cluster, |_| {});
    assert_true_trees(&mut cluster);
}

#[test]
fn trees_that_count_a_removed_bucket_are_withheld_until_it_is_cleared() {
    let partition = PartitionId(0);
    let key = key("notes", "k");
    let buckets = BucketTable::from([(key.bucket().clone(), Properties::default())]);
    let mut removed = RemovedBuckets::default();
    removed.note(key.bucket(), 1);
    let slice = Slice {
        items: vec![(key, 7)],
        is_last: true,
    };
    let mut trees = HashTrees::default();
    trees.want(partition, Millis(0));
    trees.on_slice(partition, &slice, &buckets);
    trees.on_removed(removed.into(), &buckets);
    assert!(trees.tree(partition, 3.into()).is_none());
    trees.on_cleared(partition..PartitionId(1));
    assert!(trees.tree(partition, 3.into()).is_some());
}
