//! Trees serve while the scrub verifies them, and a bucket whose settings change is recounted on its own.

use super::cluster::{Cluster, key, node};
use super::{filled, keys};
use rejoin_core::bucket::Policy;
use rejoin_core::machine::event::Event;
use rejoin_core::names::Key;
use rejoin_core::repair::hash_trees::Verification;
use rejoin_core::repair::key_ranges::KeySpan;
use rejoin_core::replica::layout::object_key;
use rejoin_core::replica::storage::{Batch, Storage};
use rejoin_core::ring::partition::PartitionId;

const PARTITION: PartitionId = PartitionId(0);

fn with_trees(keys: &[Key]) -> Cluster {
    let mut cluster = filled(&["a", "b"], 1, keys);
    reads_of_a_round(&mut cluster);
    cluster
}

fn reads_of_a_round(cluster: &mut Cluster) -> usize {
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(5_000);
    cluster.disk(&node("a")).borrow().records_read.take()
}

fn verify(cluster: &mut Cluster, span: &KeySpan) -> Verification {
    let machine = cluster.machine_mut(&node("a"));
    let verification = machine.verify_trees(PARTITION, span).expect("a good disk");
    cluster.disk(&node("a")).borrow().records_read.take();
    verification
}

fn scrub(
    cluster: &mut Cluster,
    mut span: KeySpan,
    mut between: impl FnMut(&mut Cluster),
) -> Verification {
    loop {
        match verify(cluster, &span) {
            Verification::Upto(key) => {
                span = KeySpan {
                    after: Some(key),
                    upto: None,
                }
            }
            outcome => return outcome,
        }
        between(cluster);
    }
}

fn scrub_at_once(cluster: &mut Cluster) -> Verification {
    scrub(cluster, KeySpan::default(), |_| {})
}

#[test]
fn trees_serve_and_follow_writes_on_both_sides_of_the_scrub() {
    let keys = keys(900);
    let mut cluster = with_trees(&keys);
    let mut pauses = 0;
    let outcome = scrub(&mut cluster, KeySpan::default(), |cluster| {
        pauses += 1;
        let reads = reads_of_a_round(cluster);
        assert!(reads < 20, "{reads}");
        for key in keys.iter().step_by(97) {
            assert!(cluster.put("a", key, &format!("in pause {pauses}")));
        }
    });
    assert_eq!((outcome, pauses), (Verification::Sound, 3));
}

#[test]
fn scrub_of_sound_trees_leaves_nothing_to_save() {
    let keys = keys(600);
    let mut cluster = with_trees(&keys);
    let saved = |cluster: &mut Cluster| cluster.machine_mut(&node("a")).summary();
    let before = (saved(&mut cluster), cluster.storage_writes());
    let span = KeySpan {
        after: None,
        upto: Some(keys[1].clone()),
    };
    assert_eq!(scrub(&mut cluster, span, |_| {}), Verification::Sound);
    assert_eq!((saved(&mut cluster), cluster.storage_writes()), before);
}

#[test]
fn record_that_has_vanished_is_repaired_once_the_scrub_has_corrected_its_tree() {
    let keys = keys(600);
    let mut cluster = with_trees(&keys);
    let mut batch = Batch::default();
    batch.delete(object_key(PARTITION, &keys[7]));
    cluster.disk(&node("a")).clone().apply(batch).unwrap();
    // The restart empties the cache, and keeps the trees.
    let summary = cluster.machine_mut(&node("a")).summary();
    cluster.start_ignorant("a");
    cluster
        .machine_mut(&node("a"))
        .resume_from(summary)
        .unwrap();
    cluster.tell_buckets("a");
    reads_of_a_round(&mut cluster);
    assert!(!cluster.has(&node("a"), &keys[7]));
    assert_eq!(scrub_at_once(&mut cluster), Verification::Corrected);
    reads_of_a_round(&mut cluster);
    assert!(cluster.has(&node("a"), &keys[7]));
    assert_eq!(scrub_at_once(&mut cluster), Verification::Sound);
}

#[test]
fn scrub_does_not_continue_across_a_change_of_settings() {
    let mut cluster = with_trees(&keys(600));
    let outcome = scrub(&mut cluster, KeySpan::default(), |cluster| {
        cluster.set_quorums("notes", (2, 1, 1));
        reads_of_a_round(cluster);
    });
    assert_eq!(outcome, Verification::Skipped);
    assert_eq!(scrub_at_once(&mut cluster), Verification::Sound);
}

#[test]
fn change_or_removal_of_a_bucket_reads_no_other() {
    let named = |bucket: &'static str, count: usize| {
        (0..count).map(move |number| key(bucket, &format!("key-{number}")))
    };
    let mut cluster = with_trees(&Vec::from_iter(
        named("notes", 300).chain(named("pairs", 1_500)),
    ));
    let changes: [fn(&mut Cluster); 3] = [
        |cluster| cluster.edit("notes", |bucket| bucket.retention.merges += 1),
        |cluster| cluster.set_quorums("notes", (2, 1, 1)),
        |cluster| {
            cluster.remove_notes(false);
            cluster.tell_buckets("a");
            cluster.tell_buckets("b");
        },
    ];
    for (number, change) in changes.into_iter().enumerate() {
        change(&mut cluster);
        let reads = reads_of_a_round(&mut cluster) + reads_of_a_round(&mut cluster);
        assert!(reads < 1_000, "change {number}: {reads}");
        assert_eq!(scrub_at_once(&mut cluster), Verification::Sound);
    }
}

#[test]
fn merges_before_and_during_a_recount_to_a_shorter_retention_leave_true_trees() {
    let keys = keys(900);
    let mut cluster = with_trees(&keys);
    cluster.edit("notes", |bucket| {
        bucket.policy = Policy::LastWriteWins;
        bucket.merge_on_put = true;
        bucket.retention.merges = 6;
    });
    let merge = |cluster: &mut Cluster, first: usize| {
        for key in keys[first..].iter().step_by(200) {
            assert!(cluster.put("a", key, "again"));
        }
        cluster.run(1);
    };
    for turn in 0..16 {
        merge(&mut cluster, 1 + turn % 4);
    }
    let machine = cluster.machine_mut(&node("a"));
    assert!(machine.inspect(&keys[1]).unwrap().1.len() > 2);
    reads_of_a_round(&mut cluster);
    cluster.edit("notes", |bucket| bucket.retention.merges = 2);
    merge(&mut cluster, 1);
    cluster.step(&node("a"), Event::ExchangeNow);
    merge(&mut cluster, 2);
    merge(&mut cluster, 3);
    cluster.run(5_000);
    assert_eq!(scrub_at_once(&mut cluster), Verification::Sound);
}
