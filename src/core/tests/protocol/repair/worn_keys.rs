//! Long clocks that recover while their keys are in use, by proof only (laws 4, 9).

use super::cluster::{Cluster, key, node};
use super::upkeep::{HORIZON_MS, cluster, store, write};
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::limits::{ACTORS_MAX, CLOCK_SKEW_MS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::names::Key;

const NAMES: [&str; 3] = ["a", "b", "c"];

fn worn_key() -> Key {
    key("notes", "k")
}

fn actor(epoch: u64) -> Actor {
    Actor {
        incarnation: Incarnation(7),
        epoch,
    }
}

/// What a stored rate limit may look like after so many windows.
fn worn(windows: u64) -> Object {
    let mut object = Object::default();
    for epoch in 1..windows {
        object.event(actor(epoch), Version::tombstone(0));
    }
    object.discard(&object.context());
    object.event(actor(windows), Version::value("old", 0));
    object
}

fn with_worn_key(windows: u64) -> Cluster {
    let mut cluster = cluster(&NAMES);
    store(&mut cluster, &[worn_key()], &worn(windows));
    cluster
}

fn begin_proof(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(100);
}

fn actors(cluster: &mut Cluster) -> [usize; 3] {
    NAMES.map(|name| cluster.object(&node(name), &worn_key()).actors())
}

#[test]
fn key_that_is_written_and_deleted_at_all_owners_recovers() {
    for windows in [650, ACTORS_MAX as u64 - 3] {
        let mut cluster = with_worn_key(windows);
        cluster.delete("a", &worn_key());
        begin_proof(&mut cluster);
        for name in NAMES.repeat(3) {
            cluster.put_over(name, &worn_key(), "new");
            cluster.delete(name, &worn_key());
            cluster.run(HORIZON_MS / 5);
        }
        assert_eq!(actors(&mut cluster), [3; 3]);
        cluster.put_over("b", &worn_key(), "last");
        let object = cluster.object(&node("a"), &worn_key());
        assert_eq!(
            Vec::from_iter(object.values().filter_map(Version::bytes)),
            ["last"]
        );
    }
}

#[test]
fn write_from_an_owner_that_has_not_heard_yet_brings_no_actor_back() {
    let mut cluster = with_worn_key(100);
    begin_proof(&mut cluster);
    cluster.run(HORIZON_MS + 1_000);
    store(&mut cluster, &[worn_key()], &worn(101));
    assert_eq!(actors(&mut cluster), [2; 3]);
}

#[test]
fn value_that_was_deleted_during_the_proof_stays_deleted() {
    let mut cluster = with_worn_key(100);
    begin_proof(&mut cluster);
    cluster.run(HORIZON_MS - 1_000);
    cluster.delete("a", &worn_key());
    cluster.run(2_000);
    assert_eq!(actors(&mut cluster), [2; 3]);
    store(&mut cluster, &[worn_key()], &worn(100));
    assert_eq!(cluster.object(&node("b"), &worn_key()).values().count(), 0);
}

#[test]
fn owner_that_still_has_a_replaced_value_keeps_its_actor_everywhere() {
    for stale in NAMES {
        let mut cluster = with_worn_key(100);
        for name in NAMES.into_iter().filter(|name| *name != stale) {
            write(&mut cluster, &node(name), None, &worn_key(), &worn(101));
        }
        begin_proof(&mut cluster);
        cluster.run(2 * HORIZON_MS);
        assert!(
            NAMES
                .iter()
                .all(|name| cluster.object(&node(name), &worn_key()).names(actor(100)))
        );
    }
}

#[test]
fn expired_values_do_not_pile_up_behind_a_tombstone() {
    let mut cluster = cluster(&NAMES);
    cluster.delete("a", &worn_key());
    for _ in 0..20 {
        cluster.begin_lasting_put("a", &worn_key(), "alive", Ttl::Of(1_000));
        cluster.run(CLOCK_SKEW_MS_MAX / 2);
    }
    assert_eq!(
        cluster.object(&node("a"), &worn_key()).versions().count(),
        3
    );
}
