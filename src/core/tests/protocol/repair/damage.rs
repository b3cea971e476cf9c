//! A damaged record is a failed read, and starts its own repair. Anti-entropy is off in these clusters.

use super::cluster::{Cluster, key, node};
use super::{filled, keys};
use bytes::Bytes;
use rejoin_core::coordinator::request::GetError;
use rejoin_core::limits::damage::DAMAGED_KEYS_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::names::Key;
use rejoin_core::replica::layout::object_key;
use rejoin_core::replica::storage::{Batch, Storage as _};

fn place(cluster: &Cluster, key: &Key) -> Bytes {
    object_key(cluster.placement.partition_of(key), key)
}

/// Leaves what an engine's scan returns for a damaged record.
fn damage(cluster: &Cluster, name: &str, key: &Key) {
    let mut batch = Batch::default();
    batch.put(place(cluster, key), Bytes::new());
    let mut disk = cluster.disk(&node(name)).clone();
    disk.apply(batch).expect("a good disk");
}

fn damage_and_report(cluster: &mut Cluster, name: &str, key: &Key) {
    damage(cluster, name, key);
    let event = Event::Damaged(place(cluster, key));
    cluster.step(&node(name), event);
}

fn is_damaged(cluster: &Cluster, name: &str, key: &Key) -> bool {
    cluster.disk(&node(name)).get(&place(cluster, key)) == Ok(Some(Bytes::new()))
}

fn with_one_key(names: &[&str]) -> (Cluster, Key) {
    let key = key("notes", "key");
    let mut cluster = Cluster::of(names, 4);
    assert!(cluster.put("a", &key, "first"));
    cluster.run(10_000);
    (cluster, key)
}

#[test]
fn other_copies_serve_a_damaged_record_and_replace_it() {
    for is_listing in [false, true] {
        let (mut cluster, key) = with_one_key(&["a", "b", "c"]);
        damage(&cluster, "a", &key);
        if is_listing {
            cluster.list_one("a", &key);
            assert_eq!(cluster.listed, Some(1));
        } else {
            cluster.get("a", &key);
            assert!(matches!(&cluster.got, Some(Ok(reply)) if reply.versions.len() == 1));
        }
        cluster.run(100);
        cluster.check_settled(&[key]);
    }
}

#[test]
fn damaged_only_copy_fails_reads_until_it_is_written() {
    let (mut cluster, key) = with_one_key(&["a"]);
    damage_and_report(&mut cluster, "a", &key);
    cluster.run(60_000);
    cluster.get("a", &key);
    assert!(matches!(&cluster.got, Some(Err(GetError::Damaged(named))) if *named == key));
    cluster.list_one("a", &key);
    assert_eq!(cluster.listed, None);
    assert!(cluster.put("a", &key, "second"));
    cluster.list_one("a", &key);
    assert_eq!(cluster.listed, Some(1));
}

#[test]
fn repair_waits_for_the_owner_with_the_last_good_copy() {
    let (mut cluster, key) = with_one_key(&["a", "b", "c"]);
    cluster.silence(node("c"));
    damage_and_report(&mut cluster, "a", &key);
    damage_and_report(&mut cluster, "b", &key);
    cluster.run(20_000);
    assert!(is_damaged(&cluster, "a", &key) && is_damaged(&cluster, "b", &key));
    cluster.end_silence();
    cluster.run(60_000);
    cluster.check_settled(&[key]);
}

#[test]
fn damaged_record_is_dropped_only_if_the_other_owners_lack_the_key() {
    let names = ["a", "b", "c"];
    let (mut cluster, lost) = with_one_key(&names);
    let absent = key("notes", "absent");
    damage_and_report(&mut cluster, "a", &absent);
    for name in names {
        damage_and_report(&mut cluster, name, &lost);
    }
    cluster.run(60_000);
    assert!(!cluster.has(&node("a"), &absent));
    assert!(names.iter().all(|name| is_damaged(&cluster, name, &lost)));
}

#[test]
fn damaged_only_copy_holds_its_partition_back_until_it_is_written() {
    let (mut cluster, key) = with_one_key(&["a"]);
    damage_and_report(&mut cluster, "a", &key);
    cluster.start("b");
    cluster.change(&["b"], &[]);
    cluster.run(30_000);
    assert_eq!(cluster.placement.unsettled().count(), 1);
    assert!(cluster.put("a", &key, "second"));
    cluster.run(30_000);
    assert!(!cluster.has(&node("a"), &key) && cluster.has(&node("b"), &key));
}

#[test]
fn new_owner_is_not_made_whole_from_a_damaged_copy() {
    let (mut cluster, key) = with_one_key(&["a", "b"]);
    cluster.silence(node("b"));
    damage_and_report(&mut cluster, "a", &key);
    cluster.start("c");
    cluster.change(&["a", "c"], &["b"]);
    cluster.run(60_000);
    assert_eq!(cluster.placement.unsettled().count(), 1);
    assert!(is_damaged(&cluster, "a", &key));
}

#[test]
fn more_damage_than_a_shard_tracks_is_repaired() {
    let keys = keys(DAMAGED_KEYS_MAX + 50);
    let mut cluster = filled(&["a", "b"], 16, &keys);
    for key in &keys {
        damage_and_report(&mut cluster, "a", key);
    }
    cluster.run(10_000);
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(60_000);
    cluster.check_settled(&keys);
}
