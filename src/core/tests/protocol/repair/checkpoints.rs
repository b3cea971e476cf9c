//! A node with checkpoints reads no records after a kill, and knows what a scan would find.

use super::cluster::{Cluster, key, node};
use super::keys;
use super::upkeep::{HORIZON_MS, live, write};
use bytes::Bytes;
use rejoin_core::bucket::Policy;
use rejoin_core::limits::REAP_INTERVAL_MS_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::names::BucketName;
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::layout::{checkpoint_key, delta_key, object_key, retained_of_all};
use rejoin_core::replica::storage::{Batch, Item, Storage as _};
use rejoin_core::replica::usage::UsageTable;
use rejoin_core::ring::partition::PartitionId;
use std::collections::BTreeMap;

const KEYS: usize = 100;
const REVIEW_MS: u64 = 100_000;
const PARTITIONS: [PartitionId; 2] = [PartitionId(0), PartitionId(1)];

fn settings() -> RepairSettings {
    RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: REAP_INTERVAL_MS_MAX,
        tombstone_horizon_ms: HORIZON_MS,
        ..RepairSettings::default()
    }
}

/// A single node, whose trees no peer asks for.
fn with_keys(count: usize) -> Cluster {
    let mut cluster = Cluster::with(&["a"], 2, settings());
    restart(&mut cluster);
    for key in keys(count).iter().chain(&keys(4)) {
        assert!(cluster.put("a", key, "value"));
        cluster.run(1);
    }
    cluster
}

fn keep_checkpoints(cluster: &mut Cluster) {
    let machine = cluster.machine_mut(&node("a"));
    machine.keep_checkpoints(REVIEW_MS);
}

fn kill(cluster: &mut Cluster) {
    cluster.start_ignorant("a");
    keep_checkpoints(cluster);
}

/// Returns the number of partitions that were scanned.
fn finish_start(cluster: &mut Cluster) -> usize {
    cluster.disk(&node("a")).borrow().records_read.take();
    cluster.tell_buckets("a");
    cluster.run(5_000);
    let machine = cluster.machine_mut(&node("a"));
    let scanned = machine.take_ready().expect("it is ready");
    let reads = cluster.disk(&node("a")).borrow().records_read.take();
    assert!(scanned > 0 || reads < 20, "{reads}");
    scanned
}

fn restart(cluster: &mut Cluster) -> usize {
    kill(cluster);
    finish_start(cluster)
}

fn derived(cluster: &Cluster) -> (Vec<u128>, UsageTable, BTreeMap<BucketName, u64>) {
    let machine = &cluster.machine(&node("a"));
    let (trees, _) = machine.derived();
    let roots = PARTITIONS.map(|partition| {
        [2u8, 3].map(|n| trees.tree(partition, n.into()).expect("it is built").root())
    });
    (roots.concat(), machine.usage(), machine.conflicts())
}

fn tamper(cluster: &Cluster, change: impl FnOnce(&mut Batch)) {
    let mut batch = Batch::default();
    change(&mut batch);
    let mut disk = cluster.disk(&node("a")).clone();
    disk.apply(batch).expect("a good disk");
}

#[track_caller]
fn assert_equals_a_scan(cluster: &mut Cluster) {
    let restored = derived(cluster);
    for partition in PARTITIONS {
        tamper(cluster, |batch| batch.delete(checkpoint_key(partition)));
    }
    assert_eq!(restart(cluster), 2);
    assert_eq!(restored, derived(cluster));
}

fn checkpoint_items(cluster: &Cluster) -> Vec<Item> {
    let all = checkpoint_key(PartitionId(0))..checkpoint_key(PartitionId(2));
    cluster
        .disk(&node("a"))
        .scan(all, usize::MAX)
        .expect("a good disk")
}

fn merge_often(cluster: &mut Cluster) {
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::LastWriteWins;
        bucket.merge_on_put = true;
        bucket.retention.merges = 3;
        bucket.retention.age_ms = 60_000;
    });
    cluster.run(15_000);
    for number in 0..8 {
        assert!(cluster.put("a", &key("notes", "merged"), &number.to_string()));
        cluster.run(10);
    }
}

#[test]
fn kills_in_a_row_scan_nothing_and_slots_are_reused() {
    let mut cluster = with_keys(3_000);
    assert!(checkpoint_items(&cluster).len() < 2_000);
    cluster.put_over("a", &keys(1)[0], "resolved");
    kill(&mut cluster);
    write(
        &mut cluster,
        &node("a"),
        None,
        &key("notes", "early"),
        &live(),
    );
    cluster.tell_buckets("a");
    let restored = derived(&cluster);
    assert_eq!(restored.2.values().sum::<u64>(), 3);
    for _ in 0..2 {
        assert_eq!(restart(&mut cluster), 0);
        assert_eq!(derived(&cluster), restored);
    }
    assert_equals_a_scan(&mut cluster);
}

#[test]
fn records_from_repair_are_covered() {
    let mut cluster = super::filled(&["a", "b", "c"], 2, &keys(KEYS));
    cluster.wipe("a");
    restart(&mut cluster);
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(5_000);
    cluster.check_settled(&keys(KEYS));
    assert_eq!(restart(&mut cluster), 0);
    assert_equals_a_scan(&mut cluster);
}

#[test]
fn merge_logs_are_counted_and_still_expire() {
    let mut cluster = with_keys(KEYS);
    merge_often(&mut cluster);
    assert_eq!(restart(&mut cluster), 0);
    assert_equals_a_scan(&mut cluster);
    assert_eq!(restart(&mut cluster), 0);
    let disk = cluster.disk(&node("a")).clone();
    assert_ne!(disk.scan(retained_of_all(), 1), Ok(Vec::new()));
    cluster.run(80_000);
    assert_eq!(disk.scan(retained_of_all(), 1), Ok(Vec::new()));
    assert_eq!(restart(&mut cluster), 0);
    assert_equals_a_scan(&mut cluster);
}

#[test]
fn gap_or_garbage_costs_a_scan_of_its_partition() {
    let faults: [fn(&mut Batch); 2] = [
        |batch| batch.delete(delta_key(PARTITIONS[0], 3)),
        |batch| {
            batch.put(
                checkpoint_key(PARTITIONS[0]),
                Bytes::from_static(b"not a checkpoint"),
            )
        },
    ];
    for fault in faults {
        let mut cluster = with_keys(KEYS);
        let before = derived(&cluster);
        tamper(&cluster, fault);
        assert_eq!(restart(&mut cluster), 1);
        assert_eq!(restart(&mut cluster), 0);
        assert_eq!(derived(&cluster), before);
    }
}

#[test]
fn trees_of_other_bucket_settings_are_not_restored() {
    let changes: [fn(&mut Cluster); 3] = [
        |cluster| cluster.edit("notes", |bucket| bucket.retention.merges = 1),
        |cluster| cluster.set_quorums("pairs", (3, 1, 1)),
        |cluster| cluster.remove_notes(true),
    ];
    for change in changes {
        let mut cluster = with_keys(KEYS);
        restart(&mut cluster);
        merge_often(&mut cluster);
        kill(&mut cluster);
        change(&mut cluster);
        assert_eq!(finish_start(&mut cluster), 2);
        assert_equals_a_scan(&mut cluster);
    }
}

#[test]
fn checkpoints_serve_another_number_of_shards() {
    let mut cluster = with_keys(KEYS);
    let mut records = 0;
    for shard in 0..2 {
        cluster.start_ignorant("a");
        let share = ShardShare { shard, shards: 2 };
        cluster.step(
            &node("a"),
            Event::Settings(RepairSettings {
                share,
                ..settings()
            }),
        );
        keep_checkpoints(&mut cluster);
        assert_eq!(finish_start(&mut cluster), 0);
        let usage = cluster.machine(&node("a")).usage();
        records += usage.values().map(|usage| usage.records).sum::<u64>();
    }
    assert_eq!(records, KEYS as u64);
}

#[test]
fn replaced_damaged_record_is_counted_once() {
    for running_ms in [0, 5_000] {
        let mut cluster = with_keys(KEYS);
        let key = &keys(KEYS)[11];
        let place = object_key(cluster.placement.partition_of(key), key);
        tamper(&cluster, |batch| batch.put(place.clone(), Bytes::new()));
        cluster.step(&node("a"), Event::Damaged(place));
        write(&mut cluster, &node("a"), None, key, &live());
        cluster.run(running_ms);
        assert!(restart(&mut cluster) <= usize::from(running_ms == 0));
        assert_equals_a_scan(&mut cluster);
    }
}

#[test]
fn refused_write_costs_no_scan() {
    let mut cluster = with_keys(KEYS);
    for is_refused in [true, false] {
        cluster.set_read_only(&node("a"), is_refused);
        write(
            &mut cluster,
            &node("a"),
            None,
            &key("notes", "late"),
            &live(),
        );
    }
    assert_eq!(restart(&mut cluster), 0);
    assert_equals_a_scan(&mut cluster);
}

#[test]
fn idle_node_deletes_its_deltas_and_then_writes_nothing() {
    let mut cluster = with_keys(KEYS);
    assert!(checkpoint_items(&cluster).len() > KEYS);
    cluster.run(2 * REVIEW_MS + 5_000);
    let items = checkpoint_items(&cluster);
    assert_eq!(items.len(), PARTITIONS.len());
    assert_eq!(restart(&mut cluster), 0);
    cluster.run(REVIEW_MS + 5_000);
    assert_eq!(checkpoint_items(&cluster), items);
}
