//! The records that keep chosen request ids: how long they last, and that no reader meets them.

use super::cluster::{Cluster, key, node};
use bytes::Bytes;
use rejoin_core::bucket::feed::FeedLimits;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::limits::{CLOCK_SKEW_MS_MAX, REAP_INTERVAL_MS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{ClientId, Key, RECEIPT_PREFIX, RequestId};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::key_range::{KeyFilter, KeyRange};
use rejoin_core::replica::key_span::ScanSpan;
use rejoin_core::replica::span_read::{SpanPart, SpanRead};
use rejoin_core::replica::storage::{KeyOrder, ReadLimit, Storage as _};
use rejoin_core::replica::store::ReplicaStore;
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::consumer::Consumer;

const ALL: [&str; 3] = ["a", "b", "c"];
const KEPT_MS: u64 = 200_000;

fn order() -> Key {
    key("notes", "order")
}

fn start() -> Cluster {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: REAP_INTERVAL_MS_MAX,
        tombstone_horizon_ms: 30_000,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(&ALL, 1, settings);
    cluster.edit("notes", |bucket| bucket.keep_request_ids_ms = Some(KEPT_MS));
    cluster
}

/// Returns the key of its receipt.
fn put_with_id(cluster: &mut Cluster, id: &str) -> Key {
    let mut request = PutRequest::new(order(), Context::default(), Version::value("tea", 0));
    request.terms.request_id = Bytes::from(id.to_owned());
    let receipt = order().receipt(request.tag().expect("it has an id").id);
    let before = cluster.acknowledged;
    let put = Event::Put {
        client: ClientId(u64::MAX),
        request: Box::new(request),
        timeout_ms: 5_000,
    };
    cluster.step(&node("a"), put);
    cluster.run(100);
    assert_eq!(cluster.acknowledged, before + 1);
    receipt
}

fn copies(cluster: &mut Cluster, key: &Key) -> usize {
    let has_copy = |name: &&str| !cluster.object(&node(name), key).is_empty();
    ALL.into_iter().filter(has_copy).count()
}

fn reap(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(40_000);
}

#[test]
fn id_outlives_the_tombstone_of_its_key_and_goes_when_its_time_has_passed() {
    let mut cluster = start();
    let receipt = put_with_id(&mut cluster, "17");
    cluster.delete("a", &order());
    reap(&mut cluster);
    assert_eq!(
        [&order(), &receipt].map(|key| copies(&mut cluster, key)),
        [0, 3]
    );

    ALL.into_iter().for_each(|name| cluster.start(name));
    cluster.run(3_000);
    put_with_id(&mut cluster, "17");
    assert_eq!(copies(&mut cluster, &order()), 0);

    cluster.run(KEPT_MS + CLOCK_SKEW_MS_MAX);
    reap(&mut cluster);
    assert_eq!(copies(&mut cluster, &receipt), 0);
    put_with_id(&mut cluster, "17");
    assert_eq!(copies(&mut cluster, &order()), 3);
}

/// `docs/conditions.md` states this size.
#[test]
fn receipt_takes_about_200_bytes_with_its_index_entry() {
    let mut cluster = start();
    put_with_id(&mut cluster, "17");
    let everything = Bytes::new()..Bytes::from_static(&[0xff]);
    let items = cluster.disk(&node("c")).scan(everything, usize::MAX);
    let mut items = items.expect("a good disk");
    items.retain(|(place, _)| {
        place
            .windows(RECEIPT_PREFIX.len())
            .any(|it| it == RECEIPT_PREFIX)
    });
    let bytes: usize = items
        .iter()
        .map(|(place, value)| place.len() + value.len())
        .sum();
    assert!((180..=220).contains(&bytes), "{bytes}");
}

#[test]
fn feed_has_no_event_for_a_receipt() {
    let mut cluster = start();
    let limits = FeedLimits {
        age_ms: KEPT_MS,
        bytes: 1 << 20,
    };
    cluster.edit("notes", |bucket| bucket.feed = Some(limits));
    let mut consumer = Consumer::new(1);
    cluster.follow("a", &mut consumer);
    put_with_id(&mut cluster, "17");
    cluster.follow("a", &mut consumer);
    assert_eq!(consumer.events, 1);
}

#[test]
fn listings_and_scans_pass_over_any_number_of_receipts_in_one_step() {
    let mut cluster = start();
    for id in 0..20 {
        put_with_id(&mut cluster, &id.to_string());
    }
    let bucket = order().bucket().clone();
    let last = Key::new(bucket.clone(), Bytes::from_static(b"\xff\xff")).expect("a key");
    assert!(cluster.put("a", &last, "after the receipts"));
    let disk = cluster.disk(&node("a")).clone();
    let expected = [order().bytes().clone(), last.bytes().clone()];

    let store = ReplicaStore::new(disk.clone(), Incarnation(1));
    let mut range = KeyRange {
        bucket: bucket.clone(),
        partition: PartitionId(0),
        prefix: Bytes::new(),
        after: Bytes::new(),
        items_max: 2,
        wanted: KeyFilter::Live,
    };
    let mut keys = store.list(&range, 0).expect("a page").keys;
    range.after = keys.last().expect("a key").key.clone();
    keys.extend(store.list(&range, 0).expect("a page").keys);
    let live = keys.into_iter().filter(|it| it.is_live).map(|it| it.key);
    assert_eq!(Vec::from_iter(live), expected);

    for order in [KeyOrder::Ascending, KeyOrder::Descending] {
        let part = SpanPart {
            partition: PartitionId(0),
            hint_for: None,
            with_objects: true,
        };
        let span = ScanSpan::new(&Bytes::new(), &Bytes::new(), &Bytes::new(), order);
        let limit = ReadLimit {
            items: 2,
            bytes: 1 << 20,
        };
        let purpose = (RequestId { life: 1, count: 1 }, 0);
        let read = SpanRead::new(purpose, &bucket, &[part], store.hint_index(), span, limit);
        let found = read.run(&disk).expect("a page");
        let mut keys = Vec::from_iter(found.items.into_iter().map(|(key, _)| key));
        keys.sort();
        assert_eq!((keys, found.more), (expected.to_vec(), false));
    }
}
