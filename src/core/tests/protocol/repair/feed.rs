//! Change feeds: each way in which a copy could go wrong, and what a page costs. `tests/mutants` breaks the rules behind them.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::feed::wake::FeedWake;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::limits::feeds::WATCH_LATE_KEYS_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, ClientId, Key};
use rejoin_core::replica::layout::{journal_key, journals_range};
use rejoin_core::replica::storage::{Batch, Storage as _};
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::consumer::{Consumer, values};

const DAY_MS: u64 = 86_400_000;

fn notes() -> BucketName {
    BucketName::new("notes").expect("a good name")
}

fn keys(count: usize) -> Vec<Key> {
    (0..count)
        .map(|number| key("notes", &format!("k{number}")))
        .collect()
}

/// Three nodes with R = W = 1, and a consumer that has caught up.
fn following(partitions: u16, age_ms: u64) -> (Cluster, Consumer) {
    let mut cluster = Cluster::of(&["a", "b", "c"], partitions);
    cluster.edit("notes", |bucket| {
        bucket.feed = Some(FeedLimits {
            age_ms,
            bytes: 1 << 20,
        })
    });
    let mut consumer = Consumer::new(partitions);
    cluster.follow("a", &mut consumer);
    consumer.resets = 0;
    (cluster, consumer)
}

impl Cluster {
    pub(super) fn page(
        &mut self,
        via: &str,
        consumer: &Consumer,
        keys_max: usize,
    ) -> Box<FeedPage> {
        let request = consumer.request(&self.stored_name("notes"), keys_max, true);
        self.step(
            &node(via),
            Event::Feed {
                client: ClientId(0),
                request,
                timeout_ms: 5_000,
            },
        );
        self.deliver();
        self.run_until(|cluster| cluster.feed_page.is_some());
        self.feed_page.take().expect("a page")
    }

    /// Returns whether the consumer has caught up.
    pub(super) fn follow_once(
        &mut self,
        via: &str,
        consumer: &mut Consumer,
        keys_max: usize,
    ) -> bool {
        let progress = consumer.apply(&self.page(via, consumer, keys_max), usize::MAX);
        consumer.cursor = progress.cursor;
        progress.is_caught_up
    }

    /// Returns the number of pages.
    pub(super) fn follow(&mut self, via: &str, consumer: &mut Consumer) -> usize {
        (1..100)
            .find(|_| self.follow_once(via, consumer, 1_000))
            .expect("the consumer catches up")
    }

    #[track_caller]
    pub(super) fn assert_copied(&mut self, consumer: &mut Consumer, keys: &[Key]) {
        let via = self.placement.nodes()[0].clone();
        self.follow(via.as_str(), consumer);
        for key in keys {
            let owner = self.primaries(key).remove(0);
            assert_eq!(
                consumer.values_of(key.bytes()),
                values(&self.object(&owner, key)),
                "{key}"
            );
        }
    }

    fn journal_entries(&self, name: &str) -> usize {
        self.disk(&node(name))
            .scan(journals_range(), usize::MAX)
            .expect("a good disk")
            .len()
    }

    fn heal(&mut self) {
        self.mend_links();
        self.run(10_000);
    }

    fn repair(&mut self) {
        for id in self.ids() {
            self.step(&id, Event::ExchangeNow);
        }
        self.run(10_000);
    }

    fn reap(&mut self) {
        for id in self.ids() {
            self.step(&id, Event::ReapNow);
        }
        self.run(40_000);
    }
}

#[test]
fn a_feed_begins_with_the_content_and_has_one_event_for_a_write_to_three_owners() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 64);
    let keys = keys(300);
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    cluster.edit("notes", |bucket| {
        bucket.feed = Some(FeedLimits {
            age_ms: DAY_MS,
            bytes: 1 << 20,
        })
    });
    assert_eq!(cluster.journal_entries("a"), 0, "nobody has asked yet");
    let mut consumer = Consumer::new(64);
    assert_eq!(cluster.follow("b", &mut consumer), 1);
    assert_eq!((consumer.events, consumer.resets), (300, 64));
    for key in &keys {
        cluster.put_over("c", key, "eggs");
    }
    cluster.delete("a", &keys[0]);
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!((consumer.events, consumer.resets), (600, 64));
}

#[test]
fn restarts_repeat_nothing_and_resuming_reads_only_what_changed() {
    let (mut cluster, mut consumer) = following(8, DAY_MS);
    let keys = keys(700);
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    for name in ["a", "b", "c"] {
        cluster.follow_once(name, &mut consumer, 100);
        cluster.start(name);
        cluster.run(1_000);
    }
    cluster.assert_copied(&mut consumer, &keys);
    cluster.put_over("b", &keys[0], "eggs");
    cluster.disk(&node("a")).borrow().records_read.set(0);
    cluster.follow("c", &mut consumer);
    assert_eq!(cluster.disk(&node("a")).borrow().records_read.get(), 1);
    assert_eq!((consumer.events, consumer.resets), (701, 0));
}

#[test]
fn an_old_write_that_arrives_late_is_delivered() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(2);
    cluster.isolate("c");
    cluster.put("c", &keys[0], "old");
    cluster.run(60_000);
    cluster.put("a", &keys[1], "new");
    cluster.follow("a", &mut consumer);
    cluster.heal();
    cluster.repair();
    // Only the journals of the nodes that were repaired are read.
    cluster.isolate("c");
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!((consumer.events, consumer.resets), (2, 0));
}

#[test]
fn nothing_is_delivered_before_it_is_on_a_disk() {
    let (mut cluster, consumer) = following(1, DAY_MS);
    cluster.isolate("a");
    cluster.put("a", &keys(1)[0], "milk");
    cluster.hang_syncs(node("a"));
    assert_eq!(cluster.page("a", &consumer, 10).keys().count(), 0);
    cluster.cure_disks();
    assert_eq!(cluster.page("a", &consumer, 10).keys().count(), 1);
}

#[test]
fn a_value_that_went_with_its_only_disk_is_taken_back() {
    for is_replaced in [false, true] {
        let (mut cluster, mut consumer) = following(1, DAY_MS);
        let keys = keys(1);
        cluster.isolate("c");
        cluster.put("c", &keys[0], "milk");
        cluster.run(6_000);
        cluster.follow("c", &mut consumer);
        assert_eq!(consumer.values_of(b"k0").len(), 1);
        cluster.wipe("c");
        if is_replaced {
            cluster.start("d");
            cluster.change(&["a", "b", "d"], &["c"]);
        } else {
            cluster.start("c");
        }
        cluster.heal();
        cluster.assert_copied(&mut consumer, &keys);
        assert_eq!((consumer.values_of(b"k0").len(), consumer.resets), (0, 1));
    }
}

#[test]
fn restored_disks_are_noticed_although_the_position_is_older_and_their_numbers_have_grown_again() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(9);
    cluster.put("a", &keys[0], "old");
    cluster.put("a", &keys[1], "old");
    let images = cluster.images();
    cluster.put_over("a", &keys[0], "lost");
    cluster.follow_once("a", &mut consumer, 1);
    cluster.restore_images(images);
    ["a", "b", "c"]
        .into_iter()
        .for_each(|name| cluster.start(name));
    for key in &keys[2..] {
        cluster.put("a", key, "later");
    }
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!(consumer.resets, 1);
}

#[test]
fn a_restored_journal_that_is_as_long_again_is_noticed() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(2);
    let images = cluster.images();
    cluster.put("a", &keys[0], "lost");
    cluster.follow("a", &mut consumer);
    cluster.restore_images(images);
    ["a", "b", "c"]
        .into_iter()
        .for_each(|name| cluster.start(name));
    cluster.put("a", &keys[1], "later");
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn trimmed_history_repeats_only_its_partition_and_a_quiet_one_never() {
    let (mut cluster, mut consumer) = following(8, 60_000);
    let keys = keys(40);
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    cluster.follow("a", &mut consumer);
    cluster.delete("a", &keys[0]);
    cluster.reap();
    let partition = cluster.placement.partition_of(&keys[0]);
    let neighbour = keys[1..]
        .iter()
        .find(|key| cluster.placement.partition_of(key) == partition)
        .unwrap();
    cluster.put_over("a", neighbour, "eggs");
    cluster.run(120_000);
    assert_eq!(cluster.journal_entries("a"), 8);
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!(consumer.resets, 1);
}

#[test]
fn a_missing_entry_resets_its_partition() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(3);
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    let mut batch = Batch::default();
    batch.delete(journal_key(PartitionId(0), &notes(), 2));
    cluster
        .disks()
        .for_each(|disk| disk.clone().apply(batch.clone()).unwrap());
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!(consumer.resets, 1);
}

#[test]
fn a_damaged_last_entry_resets_its_partition_after_a_restart() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(2);
    cluster.put("a", &keys[0], "milk");
    for name in ["a", "b", "c"] {
        cluster
            .disk(&node(name))
            .borrow_mut()
            .corrupt(&journal_key(PartitionId(0), &notes(), 1));
        cluster.start(name);
        cluster.run(1_000);
    }
    cluster.assert_copied(&mut consumer, &keys[..1]);
    cluster.put("a", &keys[1], "eggs");
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!(consumer.resets, 1);
}

#[test]
fn a_new_journal_does_not_stand_in_for_those_that_cannot_be_read() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    cluster.edit("notes", |bucket| {
        bucket.feed = Some(FeedLimits {
            age_ms: DAY_MS,
            bytes: 1 << 20,
        })
    });
    let keys = keys(1);
    let mut consumer = Consumer::new(1);
    cluster.put("a", &keys[0], "milk");
    cluster.isolate("a");
    cluster.follow("b", &mut consumer);
    cluster.heal();
    cluster.delete("a", &keys[0]);
    cluster.reap();
    cluster.isolate("a");
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn a_reset_is_announced_only_from_a_cursor_that_will_announce_it_again() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    cluster.wipe("c");
    cluster.start("c");
    assert!(!cluster.follow_once("a", &mut consumer, 10));
    assert_eq!(consumer.resets, 0);
    assert!(cluster.follow_once("a", &mut consumer, 10));
    assert_eq!(consumer.resets, 1);
}

#[test]
fn the_removal_of_an_expired_value_is_an_event() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    let keys = keys(1);
    cluster.begin_lasting_put("a", &keys[0], "milk", Ttl::of(Some(1_000)).unwrap());
    cluster.deliver();
    cluster.follow("a", &mut consumer);
    cluster.run(600_000);
    cluster.follow("a", &mut consumer);
    cluster.feed_wakes.clear();
    cluster.reap();
    assert!(!cluster.feed_wakes.is_empty());
    assert!(!cluster.has(&node("a"), &keys[0]));
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn a_waiting_consumer_is_woken_by_the_next_change_without_time_passing() {
    let (mut cluster, _) = following(4, DAY_MS);
    cluster.run(30_000);
    assert_eq!(cluster.feed_wakes, []);
    cluster.put("b", &keys(1)[0], "milk");
    assert!(
        cluster
            .feed_wakes
            .contains(&FeedWake::Changed(notes().into()))
    );
}

#[test]
fn writes_go_on_without_journals_and_their_readers_start_over() {
    let (mut cluster, mut consumer) = following(4, DAY_MS);
    let keys = keys(1);
    for id in cluster.ids() {
        cluster.disk(&id).borrow_mut().has_unreadable_journals = true;
        cluster.start(id.as_str());
        let machine = cluster.machine_mut(&id);
        assert!(machine.take_journal_error().is_some());
        assert_eq!(machine.activity().journals_unreadable, 4);
    }
    assert!(cluster.put("a", &keys[0], "milk"));
    assert!(cluster.page("a", &consumer, 10).lacks_quorum);
    for id in cluster.ids() {
        cluster.disk(&id).borrow_mut().has_unreadable_journals = false;
        cluster.start(id.as_str());
    }
    cluster.assert_copied(&mut consumer, &keys);
    cluster.start("a");
    cluster.assert_copied(&mut consumer, &keys);
    assert_eq!(consumer.resets, 1);
}

#[test]
fn malformed_entries_stop_neither_writes_nor_the_feed() {
    let entry = |number| journal_key(PartitionId(0), &notes(), number);
    for place in [entry(0).slice(..4), entry(0), entry(1)] {
        let (mut cluster, mut consumer) = following(1, DAY_MS);
        let keys = keys(2);
        cluster.put("a", &keys[0], "milk");
        for id in cluster.ids() {
            let mut batch = Batch::default();
            batch.put(place.clone(), "junk".into());
            cluster.disk(&id).clone().apply(batch).unwrap();
            cluster.start(id.as_str());
        }
        assert!(cluster.put("a", &keys[1], "eggs"));
        cluster.assert_copied(&mut consumer, &keys);
    }
}

#[test]
fn a_partition_without_a_quorum_is_not_caught_up() {
    let (mut cluster, mut consumer) = following(1, DAY_MS);
    cluster.set_quorums("notes", (3, 2, 2));
    cluster.run(10_000);
    cluster.isolate("a");
    assert!(cluster.page("a", &consumer, 10).lacks_quorum);
    assert!(!cluster.follow_once("a", &mut consumer, 10));
    assert!(cluster.follow_once("b", &mut consumer, 10));
}

#[test]
fn keys_that_have_grown_since_their_entries_all_arrive_in_bounded_pages() {
    let (mut cluster, mut consumer) = following(4, DAY_MS);
    let keys = keys(12);
    for value in ["small".to_owned(), "x".repeat(900_000)] {
        keys.iter()
            .for_each(|key| cluster.put_over("a", key, &value));
    }
    let bytes: usize = cluster
        .page("a", &consumer, 12)
        .keys()
        .map(|found| found.object.size_bytes())
        .sum();
    assert!((1..3_000_000).contains(&bytes), "{bytes}");
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn journals_keep_to_their_bytes_and_go_with_their_feed() {
    let (mut cluster, mut consumer) = following(4, DAY_MS);
    let limits = FeedLimits {
        age_ms: DAY_MS,
        bytes: 64 * 1024,
    };
    cluster.edit("notes", |bucket| bucket.feed = Some(limits));
    let keys = keys(2_000);
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    cluster.run(5_000);
    let bytes = cluster.machine(&node("b")).activity().journal_bytes;
    assert!(
        (limits.bytes * 3 / 4..=limits.bytes).contains(&bytes),
        "{bytes}"
    );
    cluster.assert_copied(&mut consumer, &keys);
    cluster.edit("notes", |bucket| bucket.feed = None);
    cluster.run(5_000);
    cluster.put_over("a", &keys[0], "unseen");
    assert_eq!(cluster.journal_entries("b"), 0);
    cluster.edit("notes", |bucket| bucket.feed = Some(limits));
    cluster.assert_copied(&mut consumer, &keys);
}

#[test]
fn a_watch_names_dots_only_when_a_default_get_shows_them() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    cluster.set_quorums("notes", (3, 2, 1));
    cluster.run(10_000);
    for id in cluster.ids() {
        cluster.step(&id, Event::Watched(notes()));
    }
    let keys = keys(2);
    cluster.silence(node("c"));
    cluster.put("a", &keys[0], "on two owners");
    cluster.silence(node("b"));
    cluster.put("a", &keys[1], "on one");
    cluster.run(1_000);
    let reports = Vec::from_iter(
        cluster
            .changes
            .iter()
            .map(|change| (change.key.clone(), change.is_settled)),
    );
    assert_eq!(
        reports,
        [
            (keys[0].clone(), true),
            (keys[0].clone(), true),
            (keys[1].clone(), false)
        ]
    );
}

#[test]
fn the_watchers_of_one_node_hear_again_of_writes_that_settle_late() {
    for (count, resyncs) in [(10, 0), (WATCH_LATE_KEYS_MAX + 1, 1)] {
        let mut cluster = Cluster::of(&["a", "b", "c"], 1);
        cluster.set_quorums("notes", (3, 2, 1));
        cluster.run(10_000);
        cluster.isolate("a");
        cluster.step(&node("a"), Event::Watched(notes()));
        for key in keys(count) {
            cluster.put("a", &key, "milk");
        }
        cluster.run(3_000);
        let settled = |cluster: &Cluster| cluster.changes.iter().filter(|it| it.is_settled).count();
        assert_eq!(
            (cluster.changes.len(), settled(&cluster), cluster.resyncs),
            (count, 0, 0)
        );
        cluster.heal();
        for _ in 0..4 {
            cluster.step(&node("a"), Event::Watched(notes()));
            cluster.repair();
        }
        assert_eq!(
            (settled(&cluster), cluster.resyncs),
            (count - resyncs, resyncs)
        );
    }
}
