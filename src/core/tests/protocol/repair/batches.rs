//! Records move in batches, whichever side begins the exchange.

use super::cluster::{Cluster, key, node};
use super::upkeep::{live, write};
use super::{batch_sizes, first_key_only};
use rejoin_core::limits::{EXCHANGE_BATCH_BYTES, EXCHANGE_BATCH_KEYS};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{Key, RequestId};
use rejoin_core::repair::inquiry::{RecordCopy, TreeQuery};
use rejoin_core::ring::partition::PartitionId;

/// `b` has lost its records, and `a` gives them or `b` fetches them.
fn each_direction(count: usize, bytes: usize, check: impl Fn(Cluster, &[Key])) {
    for initiator in ["a", "b"] {
        let keys = Vec::from_iter((0..count).map(|number| key("notes", &number.to_string())));
        let mut cluster = Cluster::of(&["a", "b", "c"], 1);
        for key in &keys {
            cluster.put("a", key, &"x".repeat(bytes));
        }
        cluster.run(5_000);
        cluster.wipe("b");
        cluster.start("b");
        cluster.sent.clear();
        cluster.step(&node(initiator), Event::ExchangeNow);
        check(cluster, &keys);
    }
}

#[test]
fn small_records_share_messages() {
    each_direction(1_024, 10, |mut cluster, keys| {
        cluster.run(1_000);
        cluster.check_settled(keys);
        let sizes = batch_sizes(&cluster);
        assert!(
            sizes.len() <= 32 && sizes.contains(&EXCHANGE_BATCH_KEYS),
            "{sizes:?}"
        );
        assert_eq!(sizes.iter().sum::<usize>(), 1_024);
        assert_eq!(cluster.repairs(), 1_024);
    });
}

#[test]
fn record_that_was_listed_is_not_read_again_to_be_sent() {
    each_direction(1_024, 10, |mut cluster, keys| {
        cluster.run(1_000);
        cluster.check_settled(keys);
        cluster.wipe("b");
        cluster.start("b");
        cluster.run(10_000);
        cluster.disk(&node("a")).borrow().records_read.take();
        cluster.step(&node("a"), Event::ExchangeNow);
        cluster.run(1_000);
        let reads = cluster.disk(&node("a")).borrow().records_read.take();
        assert!((1_024..1_100).contains(&reads), "{reads}");
    });
}

#[test]
fn large_records_end_a_batch_early_and_none_is_skipped() {
    each_direction(50, 50_000, |mut cluster, keys| {
        cluster.run(1_000);
        cluster.check_settled(keys);
        assert!(
            cluster
                .sent
                .iter()
                .all(|(_, _, message)| message.size_bytes() < EXCHANGE_BATCH_BYTES + 51_000)
        );
    });
}

#[test]
fn peer_that_handles_one_key_of_a_batch_gets_and_gives_them_all() {
    each_direction(600, 10, |mut cluster, keys| {
        cluster.alter = first_key_only;
        cluster.run(1_000);
        cluster.check_settled(keys);
        assert_eq!(cluster.repairs(), 600);
    });
}

#[test]
fn unconfirmed_records_take_at_most_a_second_at_100_kbit() {
    each_direction(1_000, 1_000, |mut cluster, keys| {
        cluster.hang_syncs(node("b"));
        cluster.run(5_000);
        let bytes = 1_000
            * keys
                .iter()
                .filter(|key| cluster.has(&node("b"), key))
                .count();
        assert!((1..=12_500).contains(&bytes), "{bytes}");
    });
}

#[test]
fn write_that_overtakes_a_batch_is_merged_with_it() {
    each_direction(50, 10, |mut cluster, keys| {
        cluster.run(1_000);
        let batch = Vec::from_iter(keys[10..].iter().map(|key| {
            let object = cluster.object(&node("a"), key);
            (
                key.clone(),
                RecordCopy {
                    object,
                    replaced: Vec::new(),
                },
            )
        }));
        for newer in [&keys[10], &keys[30], &keys[49]] {
            cluster.wipe("b");
            cluster.start("b");
            cluster.put_over("a", newer, "newer");
            let message = Message::Repair {
                request_id: RequestId { life: 0, count: 0 },
                partition: PartitionId(0),
                n: 3.into(),
                ask: Box::new(TreeQuery::Give {
                    copies: batch.clone(),
                }),
            };
            cluster.step(
                &node("b"),
                Event::Message {
                    from: node("c"),
                    message,
                },
            );
            assert!(cluster.has(&node("b"), &keys[20]));
            assert_eq!(
                cluster.object(&node("b"), newer),
                cluster.object(&node("a"), newer)
            );
        }
    });
}

#[test]
fn fetched_batch_is_merged_with_the_siblings_that_are_there() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let keys = Vec::from_iter((0..50).map(|number| key("notes", &number.to_string())));
    for key in &keys {
        cluster.put("a", key, "eggs");
    }
    cluster.run(5_000);
    cluster.wipe("b");
    cluster.start("b");
    write(&mut cluster, &node("b"), None, &keys[30], &live());
    cluster.step(&node("b"), Event::ExchangeNow);
    cluster.run(1_000);
    assert_eq!(cluster.object(&node("b"), &keys[30]).values().count(), 2);
}

#[test]
fn scattered_keys_get_their_own_records() {
    each_direction(200, 10, |mut cluster, keys| {
        for key in keys.iter().step_by(3) {
            let object = cluster.object(&node("a"), key);
            write(&mut cluster, &node("b"), None, key, &object);
        }
        let before = Vec::from_iter(keys.iter().map(|key| cluster.object(&node("a"), key)));
        cluster.run(1_000);
        assert!(
            keys.iter()
                .map(|key| cluster.object(&node("b"), key))
                .eq(before)
        );
    });
}
