//! What waits for a peer that has fallen silent, and for how long.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::coordinator::request::{PutError, ReadOptions};
use rejoin_core::coordinator::scan::ScanRequest;
use rejoin_core::limits::SUSPECT_MS;
use rejoin_core::limits::feeds::FEED_WAIT_MS_MAX;
use rejoin_core::limits::silences::{DOUBT_AFTER_MS, PING_AFTER_MS, SIGN_OF_LIFE_MS};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::ClientId;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::storage::KeyOrder;
use rejoin_sim::consumer::Consumer;

const PARTITIONS: u16 = 8;
/// Messages take no time here.
const DOUBTED_MS: u64 = PING_AFTER_MS + DOUBT_AFTER_MS + 5;

/// Three nodes with R = W = 2, of which `a` has measured its round trips.
fn scene() -> Cluster {
    let settings = RepairSettings {
        sign_of_life_ms: SIGN_OF_LIFE_MS,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(&["a", "b", "c"], PARTITIONS, settings);
    cluster.edit("notes", |bucket| {
        (bucket.r, bucket.w) = (2, 2);
        bucket.feed = Some(FeedLimits {
            age_ms: 86_400_000,
            bytes: 1 << 20,
        });
    });
    cluster.begin_put("a", &key("notes", "k"), "v");
    cluster.run(DOUBTED_MS);
    assert_eq!(cluster.acknowledged, 1);
    cluster
}

fn pings(cluster: &Cluster) -> usize {
    let sent = cluster.sent.iter();
    sent.filter(|(.., it)| matches!(it, Message::Ping { .. }))
        .count()
}

fn ask_for_page(cluster: &mut Cluster, consumer: &Consumer) {
    let feed = Event::Feed {
        client: ClientId(0),
        request: consumer.request(&cluster.stored_name("notes"), 100, true),
        timeout_ms: 30_000,
    };
    cluster.step(&node("a"), feed);
}

#[test]
fn healthy_peers_are_hardly_pinged() {
    let mut cluster = scene();
    cluster.sent.clear();
    for _ in 0..200 {
        cluster.get("a", &key("notes", "k"));
        cluster.run(50);
    }
    assert!((2..=4).contains(&pings(&cluster)), "{}", pings(&cluster));
}

#[test]
fn scan_waits_for_a_frozen_peer_only_until_it_is_doubted() {
    for frozen in ["b", "c"] {
        let mut cluster = scene();
        cluster.silence(node(frozen));
        for _ in 0..4 {
            let none = Default::default();
            let request = Box::new(ScanRequest {
                bucket: key("notes", "k").bucket().clone(),
                span: ScanSpan::new(&none, &none, &none, KeyOrder::Ascending),
                items_max: 100,
                options: ReadOptions::default(),
            });
            let scan = Event::Scan {
                client: ClientId(0),
                request,
                timeout_ms: 5_000,
            };
            cluster.step(&node("a"), scan);
            cluster.run(DOUBTED_MS);
            assert_eq!(cluster.scanned.take(), Some(1));
        }
    }
}

#[test]
fn feed_goes_on_without_a_frozen_owner_and_is_woken_when_that_answers() {
    let (mut cluster, mut consumer) = (scene(), Consumer::new(PARTITIONS));
    cluster.follow("a", &mut consumer);
    cluster.silence(node("b"));
    cluster.begin_put("a", &key("notes", "new"), "v");
    ask_for_page(&mut cluster, &consumer);
    cluster.run(DOUBTED_MS);
    let page = cluster.feed_page.take().expect("a page");
    assert!(!page.is_empty() && !page.lacks_quorum);
    cluster.feed_wakes.clear();
    cluster.end_silence();
    cluster.run(SUSPECT_MS / 2);
    assert!(!cluster.feed_wakes.is_empty());
}

#[test]
fn node_that_is_cut_off_sends_its_waiting_consumers_away() {
    let (mut cluster, mut consumer) = (scene(), Consumer::new(PARTITIONS));
    cluster.follow("a", &mut consumer);
    cluster.feed_wakes.clear();
    cluster.run(10_000);
    assert_eq!(cluster.feed_wakes, []);
    cluster.silence_only([node("b"), node("c")]);
    cluster.run(1_300);
    assert!(!cluster.feed_wakes.is_empty());
    ask_for_page(&mut cluster, &consumer);
    cluster.run(1);
    assert!(cluster.feed_page.take().expect("a page").lacks_quorum);
}

#[test]
fn owners_are_pinged_only_while_a_consumer_may_wait() {
    let (mut cluster, mut consumer) = (scene(), Consumer::new(PARTITIONS));
    cluster.follow("a", &mut consumer);
    cluster.sent.clear();
    cluster.run(FEED_WAIT_MS_MAX);
    assert!((1..=300).contains(&pings(&cluster)), "{}", pings(&cluster));
    cluster.sent.clear();
    cluster.run(FEED_WAIT_MS_MAX);
    assert_eq!(pings(&cluster), 0);
}

/// `a` is cut off, and has found that out through a get.
fn cut_off() -> Cluster {
    let mut cluster = scene();
    cluster.silence_only([node("b"), node("c")]);
    cluster.get("a", &key("notes", "k"));
    cluster.run(DOUBTED_MS);
    cluster
}

#[test]
fn node_that_is_cut_off_stores_no_write_that_it_cannot_finish() {
    let (mut cluster, key) = (cut_off(), key("notes", "held"));
    cluster.begin_put("a", &key, "v");
    cluster.run(2 * SUSPECT_MS);
    assert!(
        matches!(cluster.refused[..], [PutError::NotStored(_)]),
        "{:?}",
        cluster.refused
    );
    assert!(!cluster.has(&node("a"), &key));
    assert_eq!(cluster.machine(&node("a")).in_flight(), 0);
}

#[test]
fn held_write_goes_on_when_a_peer_answers() {
    let (mut cluster, key) = (cut_off(), key("notes", "held"));
    cluster.begin_put("a", &key, "v");
    assert!(!cluster.has(&node("a"), &key));
    cluster.silence_only([node("b")]);
    cluster.run(SUSPECT_MS / 2);
    assert_eq!((cluster.acknowledged, cluster.refused.len()), (2, 0));
}

#[test]
fn write_for_which_one_node_is_enough_is_not_held() {
    let mut cluster = cut_off();
    cluster.w = Some(1);
    assert!(cluster.put("a", &key("notes", "alone"), "v"));
}
