//! Few differences in a large partition are found by bisecting its key ranges, without listing it (`docs/design.md#anti-entropy`).

use super::cluster::{Cluster, key, node};
use super::filled;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::Key;
use rejoin_core::repair::inquiry::TreeQuery;
use std::ops::Range;

fn keys(numbers: Range<usize>) -> Vec<Key> {
    let key = |number| key("notes", &format!("key-{number:08}"));
    numbers.map(key).collect()
}

/// A round of node a; returns how many sums it compared, and how many slices it listed.
fn round(cluster: &mut Cluster) -> (usize, usize) {
    cluster.sent.clear();
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(20_000);
    let count = |is: fn(&TreeQuery) -> bool| {
        let sent = cluster.sent.iter().map(|(_, _, message)| message);
        sent.filter(|message| matches!(message, Message::Repair { ask, .. } if is(ask)))
            .count()
    };
    (
        count(|ask| matches!(ask, TreeQuery::Sum { .. })),
        count(|ask| matches!(ask, TreeQuery::Keys { .. })),
    )
}

/// One partition's share of ten million keys; listing it takes 153 slices.
#[test]
fn one_difference_among_ten_million_keys_moves_kilobytes() {
    let keys = keys(0..10_000_000 / 256);
    let mut cluster = filled(&["a", "b"], 1, &keys);
    for differing in [&keys[7], &keys[20_000], &keys[keys.len() - 1]] {
        cluster.put_to_one(differing, "second");
        let (sums, slices) = round(&mut cluster);
        let sent = cluster.sent.iter().map(|(_, _, message)| message);
        let repairs =
            sent.filter(|m| matches!(m, Message::Repair { .. } | Message::Repaired { .. }));
        let sizes: Vec<usize> = repairs.map(Message::size_bytes).collect();
        let bytes: usize = sizes.iter().sum();
        println!(
            "{} messages, {bytes} bytes, {sums} sums, {slices} slices",
            sizes.len()
        );
        cluster.check_settled(std::slice::from_ref(differing));
        assert!(sums <= 10 && slices == 1 && bytes < 10_000);
    }
}

/// The nodes have built their trees at different times and sizes, so their ranges end at different keys.
#[test]
fn any_few_differences_are_found_though_the_ranges_of_the_nodes_differ() {
    let all = keys(0..20_000);
    let (later, first): (Vec<_>, Vec<_>) = all
        .iter()
        .enumerate()
        .partition(|(place, _)| place % 5 == 0);
    let first: Vec<Key> = first.into_iter().map(|(_, key)| key.clone()).collect();
    let mut cluster = filled(&["a", "b"], 1, &first);
    round(&mut cluster);
    for (_, key) in later {
        cluster.put("a", key, "first");
    }
    cluster.run(10_000);
    cluster.start("b");
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    for turn in 0..30 {
        let mut differing = Vec::new();
        for _ in 0..rng.random_range(1..=4) {
            let old = all.choose(&mut rng).expect("not empty");
            let name = format!("{}-{turn}", String::from_utf8_lossy(old.bytes()));
            // Changed, or new beside it, or new in a bucket of another tree.
            differing.push(match rng.random_range(0..3) {
                0 => old.clone(),
                1 => key("notes", &name),
                _ => key("pairs", &name),
            });
        }
        for key in &differing {
            cluster.cut(&node("a"), &node("b"));
            cluster.w = Some(1);
            cluster.put(
                ["a", "b"][rng.random_range(0..2)],
                key,
                &format!("in {turn}"),
            );
            cluster.run(6_000);
            cluster.mend_links();
        }
        let (_, slices) = round(&mut cluster);
        cluster.check_settled(&differing);
        assert!(slices <= 3 * differing.len(), "{slices} in turn {turn}");
    }
    cluster.check_settled(&all);
}

#[test]
fn a_partition_that_has_outgrown_its_ranges_gets_new_ones() {
    let all = keys(0..9_000);
    let mut cluster = filled(&["a", "b"], 1, &all[..10]);
    round(&mut cluster);
    for key in &all[10..] {
        cluster.put("a", key, "first");
    }
    round(&mut cluster);
    cluster.put_to_one(&all[5_000], "second");
    assert_eq!(round(&mut cluster).1, 1);
    cluster.check_settled(&all);
}

/// Keys that only ascend fill the last range.
#[test]
fn a_range_that_has_grown_long_is_split_without_reading_the_others() {
    let all = keys(0..12_000);
    let mut cluster = filled(&["a", "b"], 1, &all[..9_000]);
    round(&mut cluster);
    for key in &all[9_000..] {
        cluster.put("a", key, "first");
    }
    cluster.disk(&node("a")).borrow().records_read.take();
    round(&mut cluster);
    let reads = cluster.disk(&node("a")).borrow().records_read.take();
    assert!(reads <= 3_000, "{reads}");
    cluster.put_to_one(&all[11_000], "second");
    assert_eq!(round(&mut cluster).1, 1);
    cluster.check_settled(&all);
}

#[test]
fn many_differences_are_listed_without_a_search() {
    let all = keys(0..5_000);
    let mut cluster = filled(&["a", "b"], 1, &all);
    for key in all.iter().step_by(250) {
        cluster.put_to_one(key, "second");
    }
    assert_eq!(round(&mut cluster), (0, 20));
    cluster.check_settled(&all);
}
