//! The feed of one collection: what it delivers, what waiting costs, and that its copy equals gets under every policy.

use super::cluster::{Cluster, node};
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::bucket::{Binding, Policy, Properties};
use rejoin_core::collection::Separator;
use rejoin_core::coordinator::feed::cursor::{FeedCursor, PartStage};
use rejoin_core::coordinator::feed::wake::FeedInterest;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::limits::feeds::{FEED_BYTES_MIN, FEED_FILTER_ENTRIES, FEED_WAIT_MS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_sim::consumer::Consumer;

const SMALL_HISTORY: Option<FeedLimits> = Some(FeedLimits {
    age_ms: 86_400_000,
    bytes: FEED_BYTES_MIN,
});
const RESOLVER: Digest = Digest([1; 32]);

fn notes() -> BucketName {
    BucketName::new("notes")
        .expect("a good name")
        .with_separator(Separator::new("/").ok())
}

fn key(name: &str) -> Key {
    Key::new(notes(), name.to_owned().into()).expect("a good key")
}

/// Three nodes, and a new consumer of the collection `ann`.
fn cluster(partitions: u16) -> (Cluster, Consumer) {
    let mut cluster = Cluster::of(&["a", "b", "c"], partitions);
    let properties = Properties {
        collection_separator: notes().separator(),
        feed: SMALL_HISTORY,
        merge_on_put: false,
        ..Properties::default()
    };
    cluster.rule([(notes(), properties)].into());
    cluster.guest = Some(resolve);
    let mut consumer = Consumer::new(partitions);
    consumer.cursor =
        FeedCursor::of_collection("ann".into(), cluster.placement.partition_of(&key("ann")));
    (cluster, consumer)
}

/// Joins the values, unless one is `keep` or `drop`.
fn resolve(question: &Question) -> Answer {
    let Ask::Resolve(siblings) = &question.ask else {
        panic!("only a resolver is bound");
    };
    let values = Vec::from_iter(siblings.iter().filter_map(|it| it.bytes().cloned()));
    let resolution = if values.contains(&"keep".into()) {
        Resolution::KeepSiblings("it cannot be merged".to_owned())
    } else if values.contains(&"drop".into()) {
        Resolution::Deleted
    } else {
        Resolution::Merged(values.concat().into())
    };
    Answer::Resolved {
        resolution,
        fuel: 1,
    }
}

impl Cluster {
    fn fill(&mut self, collection: &str, count: usize) -> Vec<Key> {
        let keys = Vec::from_iter((0..count).map(|number| key(&format!("{collection}/{number}"))));
        keys.iter().for_each(|key| self.put_over("a", key, "milk"));
        keys
    }

    /// Since the last call.
    fn has_woken(&mut self, consumer: &Consumer) -> bool {
        let interest = FeedInterest::new(&notes(), &consumer.cursor);
        self.feed_wakes
            .drain(..)
            .any(|it| interest.is_woken_by(&it))
    }
}

#[test]
fn a_collection_has_the_key_of_its_name_and_none_of_its_neighbours() {
    let (mut cluster, mut consumer) = cluster(1);
    let keys = ["ann", "ann/", "ann/1/2", "an", "ann!", "ann0", "anna/1"].map(key);
    for round in 1..=2 {
        keys.iter().for_each(|key| cluster.put_over("a", key, "v"));
        assert!((0..9).any(|_| cluster.follow_once("b", &mut consumer, 1)));
        cluster.assert_copied(&mut consumer, &keys[..3]);
        assert_eq!(consumer.events, 3 * round);
    }
}

#[test]
fn other_collections_cause_no_message_no_read_and_no_reset_while_a_consumer_waits() {
    let (mut cluster, mut consumer) = cluster(1);
    cluster.follow("b", &mut consumer);
    for own in [0, 1, 0] {
        cluster.sent.clear();
        cluster.fill("bob", 1_200);
        cluster.run(FEED_WAIT_MS_MAX);
        assert!(
            !cluster
                .sent
                .iter()
                .any(|(.., it)| matches!(it, Message::Feed { .. } | Message::FeedChanged { .. }))
        );
        let keys = cluster.fill("ann", own);
        assert_eq!(cluster.has_woken(&consumer), own > 0);
        cluster.disk(&node("a")).borrow().entries_read.set(0);
        cluster.assert_copied(&mut consumer, &keys);
        assert_eq!(
            cluster.disk(&node("a")).borrow().entries_read.get(),
            2 * own
        );
    }
    assert_eq!((consumer.events, consumer.resets), (1, 1));
}

#[test]
fn a_consumer_that_the_owners_have_forgotten_passes_the_entries_of_others() {
    let (mut cluster, mut consumer) = cluster(1);
    cluster.edit("notes", |bucket| {
        bucket.feed.as_mut().unwrap().bytes = 1 << 20
    });
    cluster.follow("b", &mut consumer);
    cluster.fill("bob", FEED_FILTER_ENTRIES + 10);
    let keys = cluster.fill("ann", 2);
    cluster.fill("bob", 10);
    ["a", "b", "c"].into_iter().for_each(|it| cluster.start(it));
    assert_eq!(cluster.follow("b", &mut consumer), 2);
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!((consumer.events, consumer.resets), (2, 1));
}

#[test]
fn links_settings_and_owners_wake_a_consumer_only_if_they_are_its_own() {
    let (mut cluster, mut consumer) = cluster(1);
    let mut wakes = |change: &dyn Fn(&mut Cluster)| {
        cluster.follow("a", &mut consumer);
        cluster.feed_wakes.clear();
        change(&mut cluster);
        cluster.has_woken(&consumer)
    };
    for (peer, is_connected) in [("b", false), ("b", true), ("z", false)] {
        let event = Event::Peer {
            node: node(peer),
            is_connected,
        };
        assert_eq!(wakes(&|it| it.step(&node("a"), event.clone())), peer == "b");
    }
    assert!(!wakes(&|it| it.tell_buckets("a")));
    assert!(wakes(
        &|it| it.edit("notes", |bucket| bucket.policy = Policy::LastWriteWins)
    ));
    assert!(wakes(&|it| {
        it.start("d");
        it.change(&["a", "b", "d"], &[]);
        it.run(20_000);
    }));
}

#[test]
fn a_quiet_stretch_does_not_hide_a_restored_disk() {
    let (mut cluster, mut consumer) = cluster(1);
    let mut other = Consumer::new(1);
    other.cursor = consumer.cursor.clone();
    cluster.follow("a", &mut consumer);
    let images = cluster.images();
    let keys = cluster.fill("ann", 1);
    cluster.follow("a", &mut consumer);
    cluster.restore_images(images);
    ["a", "b", "c"].into_iter().for_each(|it| cluster.start(it));
    cluster.follow("a", &mut other);
    cluster.fill("bob", 5);
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn a_quiet_stretch_does_not_hide_a_time_without_a_feed() {
    let (mut cluster, mut consumer) = cluster(1);
    cluster.follow("a", &mut consumer);
    cluster.edit("notes", |bucket| bucket.feed = None);
    cluster.run(3_000);
    let keys = cluster.fill("ann", 1);
    cluster.edit("notes", |bucket| bucket.feed = SMALL_HISTORY);
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn a_forged_position_beyond_the_collection_ends_its_scan() {
    let (mut cluster, mut consumer) = cluster(1);
    cluster.fill("zoe", 1);
    cluster.follow("a", &mut consumer);
    consumer.cursor.parts[0].stage = PartStage::Scanning("bob".into());
    assert!(cluster.follow_once("a", &mut consumer, 10));
    assert_eq!(consumer.events, 0);
}

#[test]
fn a_busy_collection_is_scanned_once_although_its_writes_outlast_the_history() {
    for is_whole_bucket in [false, true] {
        let (mut cluster, mut consumer) = cluster(256);
        if is_whole_bucket {
            consumer = Consumer::new(256);
        }
        let keys = cluster.fill("ann", 3_000);
        let has_caught_up = keys.rchunks(10).take(100).any(|written| {
            written
                .iter()
                .for_each(|it| cluster.put_over("a", it, "eggs"));
            cluster.run(1_000);
            cluster.follow_once("b", &mut consumer, 50)
        });
        assert!(has_caught_up);
        cluster.assert_copied(&mut consumer, &keys);
        assert_eq!(consumer.resets, consumer.cursor.parts.len());
        assert!(cluster.machine(&node("a")).activity().journal_bytes <= FEED_BYTES_MIN);
    }
}

#[test]
fn a_write_during_a_scan_costs_no_further_round_trip() {
    let (mut cluster, mut consumer) = cluster(1);
    cluster.fill("ann", 30);
    cluster.follow_once("a", &mut consumer, 5);
    cluster.put("a", &key("ann/new"), "eggs");
    cluster.sent.clear();
    cluster.follow_once("a", &mut consumer, 5);
    assert!(consumer.shown(b"ann/new").is_some() && consumer.events == 10);
    let asked = cluster
        .sent
        .iter()
        .filter(|(_, to, it)| *to == node("b") && matches!(it, Message::Feed { .. }));
    assert_eq!(asked.count(), 3);
}

#[test]
fn a_resolver_that_fails_or_is_silent_blocks_no_key() {
    for guest in [Some(resolve as fn(&Question) -> Answer), None] {
        let (mut cluster, mut consumer) = cluster(1);
        cluster.edit("notes", |bucket| {
            bucket.policy = Policy::Resolver(Binding::new(RESOLVER))
        });
        let keys = cluster.fill("ann", 3);
        cluster.put("a", &keys[1], "eggs");
        cluster.guest = guest;
        cluster.lacks.insert((node("a"), RESOLVER));
        cluster.assert_copied(&mut consumer, &keys);
        let failed = keys
            .iter()
            .filter(|key| consumer.shown(key.bytes()).unwrap().error.is_some());
        assert!(failed.eq([&keys[1]]));
    }
}

#[test]
fn a_copy_equals_gets_under_every_policy_while_siblings_come_and_expire() {
    let policies = [
        Policy::Siblings,
        Policy::LastWriteWins,
        Policy::Resolver(Binding::new(RESOLVER)),
    ];
    let keys = ["ann", "ann/1", "bob/1"].map(key);
    let mut compared = 0;
    for seed in 0..24 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (mut cluster, mut consumer) = cluster(1);
        cluster.edit("notes", |bucket| {
            bucket.policy = policies[seed as usize % 3].clone();
            bucket.merge_on_put = seed % 4 == 0 && bucket.policy != Policy::Siblings;
        });
        for step in 0..100 {
            let written = keys.choose(&mut rng).unwrap();
            let value = ["keep", "drop", "x", "y", "z"].choose(&mut rng).unwrap();
            let ttl_ms = rng.random_range(1..3_000);
            let ttl = Ttl::of(rng.random_bool(0.7).then_some(ttl_ms));
            match rng.random_range(0..10) {
                0 => cluster.delete("a", written),
                1 => consumer.cursor.reset(),
                _ => cluster.begin_lasting_put("c", written, value, ttl.unwrap()),
            }
            cluster.run(300);
            cluster.follow("b", &mut consumer);
            let wall_ms = cluster.now().wall_ms;
            for key in &keys[..2] {
                let copy = consumer.shown(key.bytes());
                if copy
                    .and_then(|it| it.stale_at_ms)
                    .is_some_and(|at_ms| at_ms <= wall_ms)
                {
                    continue;
                }
                let mut copy = copy.map_or(Vec::new(), |it| it.shown.versions.clone());
                copy.retain(|version| version.is_live(wall_ms));
                cluster.get("a", key);
                assert_eq!(
                    copy,
                    cluster.got.take().unwrap().unwrap().versions,
                    "seed {seed}, step {step}: {key}"
                );
                compared += 1;
            }
        }
    }
    assert!(compared > 4_000, "{compared}");
}
