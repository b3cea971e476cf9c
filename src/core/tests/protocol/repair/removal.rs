//! Tombstones that go, actors that retire, and what must not come of it (law 9).
//!
//! Invariant: what is gone is looked for on the disks.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::Ack;
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::{ACTORS_RETIRE_FROM, CLOCK_SKEW_MS_MAX};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{Key, NodeId, RequestId};
use rejoin_core::repair::settings::RepairSettings;

/// A walk of every first primary, the horizon, and the second round.
fn reap(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(40_000);
}

fn holders(cluster: &Cluster, key: &Key) -> Vec<NodeId> {
    let all = cluster.ids().into_iter();
    all.filter(|id| cluster.has(id, key)).collect()
}

/// A write from a peer, as it would come late.
fn arrive(cluster: &mut Cluster, to: &str, key: &Key, object: &Object) {
    let message = Message::Write {
        request_id: RequestId { life: 0, count: 1 },
        key: key.clone(),
        object: object.clone(),
        replaced: Vec::new(),
        ack: Ack::Buffered,
        hint_for: None,
        placement_version: cluster.placement.precedence(),
        is_new: false,
        passes_on: false,
        is_from_hint: false,
        offer: None,
    };
    let from = node("c");
    cluster.step(&node(to), Event::Message { from, message });
    cluster.deliver();
}

#[test]
fn tombstones_go_from_every_disk_and_values_stay() {
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 4);
    let keys: Vec<Key> = (0..100).map(|n| key("notes", &format!("k{n}"))).collect();
    for key in &keys {
        cluster.put("a", key, "milk");
    }
    cluster.run(5_000);
    for key in &keys[..90] {
        let via = cluster.primaries(key)[0].clone();
        cluster.delete(via.as_str(), key);
    }
    reap(&mut cluster);
    for key in &keys[..90] {
        assert_eq!(holders(&cluster, key), []);
    }
    cluster.check_settled(&keys[90..]);
    let writes = cluster.storage_writes();
    reap(&mut cluster);
    assert_eq!(
        cluster.storage_writes(),
        writes,
        "there is nothing to do any more"
    );
}

#[test]
fn a_node_that_is_away_keeps_every_tombstone_and_walks_go_on_by_themselves() {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 5_000,
        reap_interval_ms: 10_000,
        tombstone_horizon_ms: 30_000,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(&["a", "b", "c"], 1, settings);
    let key = key("notes", "k");
    cluster.put("a", &key, "milk");
    cluster.run(5_000);
    let away = cluster.stop(&node("c"));
    cluster.delete("a", &key);
    cluster.run(300_000);
    assert_eq!(holders(&cluster, &key).len(), 2);
    cluster.resume(node("c"), away.expect("it was there"));
    cluster.run(120_000);
    assert_eq!(holders(&cluster, &key), []);
    assert!(
        !cluster.has(&node("c"), &key),
        "nor does the value come back"
    );
}

#[test]
fn a_key_is_written_between_the_rounds_and_stays() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let key = key("notes", "k");
    cluster.put("a", &key, "milk");
    cluster.delete("a", &key);
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(10_000);
    cluster.put("b", &key, "eggs");
    cluster.run(40_000);
    let object = cluster.object(&node("a"), &key);
    assert_eq!(object.live(0).count(), 1);
    assert_eq!(
        object.versions().count(),
        2,
        "the tombstone stays beside it"
    );
}

#[test]
fn a_tombstone_that_comes_late_never_covers_the_key_that_was_written_anew() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let key = key("notes", "k");
    cluster.put("a", &key, "milk");
    cluster.delete("a", &key);
    let tombstone = cluster.object(&node("a"), &key);
    reap(&mut cluster);
    assert_eq!(holders(&cluster, &key), []);
    cluster.put("a", &key, "eggs");
    cluster.run(5_000);
    for name in ["a", "b", "c"] {
        arrive(&mut cluster, name, &key, &tombstone);
        assert_eq!(cluster.object(&node(name), &key).live(0).count(), 1);
    }
}

#[test]
fn actors_of_whom_nothing_stands_are_retired_and_the_values_stay() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let key = key("notes", "k");
    let mut object = Object::default();
    for number in 0..2 * ACTORS_RETIRE_FROM as u64 {
        let actor = Actor {
            incarnation: Incarnation(1_000 + number),
            epoch: 1,
        };
        object.discard(&object.context());
        object.event(actor, Version::value("milk", 0));
    }
    assert_eq!(object.actors(), 2 * ACTORS_RETIRE_FROM);
    for name in ["a", "b", "c"] {
        arrive(&mut cluster, name, &key, &object);
    }
    let before = cluster.object(&node("a"), &key);
    let versions = |object: &Object| -> Vec<_> {
        let versions = object.versions();
        versions
            .map(|(dot, version)| (dot, version.clone()))
            .collect()
    };
    reap(&mut cluster);
    for name in ["a", "b", "c"] {
        let after = cluster.object(&node(name), &key);
        assert_eq!(after.actors(), 1);
        assert_eq!(versions(&after), versions(&before));
    }
    // A client that read the long clock, and writes now, covers what it has seen and nothing else.
    arrive(&mut cluster, "a", &key, &before);
    assert_eq!(
        versions(&cluster.object(&node("a"), &key)),
        versions(&before)
    );
}

#[test]
fn nothing_is_reaped_while_a_node_is_given_up_without_a_majority() {
    let all = ["a", "b", "c", "d", "e"];
    for is_forced in [true, false] {
        let mut cluster = Cluster::of(&all, 4);
        let key = key("notes", "cart");
        let first = |cluster: &Cluster| cluster.primaries(&key)[0].clone();
        let via = first(&cluster);
        assert!(cluster.put(via.as_str(), &key, "milk"));
        cluster.run(10_000);
        // Alive on the other side of a cut, with the value, for all that is known here.
        cluster.stop(&node("d"));
        cluster.stop(&node("e"));
        cluster.is_forced = is_forced;
        cluster.change(&["a", "b", "c"], &["d", "e"]);
        cluster.run(60_000);
        assert!(cluster.placement.is_settled());
        let via = first(&cluster);
        cluster.delete(via.as_str(), &key);
        for _ in 0..2 {
            for id in cluster.ids() {
                cluster.step(&id, Event::ReapNow);
            }
            cluster.run(60_000);
        }
        let kept = cluster
            .ids()
            .iter()
            .filter(|id| cluster.has(id, &key))
            .count();
        assert_eq!(kept, if is_forced { 3 } else { 0 });
    }
}

#[test]
fn expired_value_is_freed_beside_nodes_given_up_without_a_majority_and_a_renewal_there_survives() {
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 1);
    let key = key("notes", "session");
    let mut expiring = Object::default();
    let actor = |number| Actor {
        incarnation: Incarnation(number),
        epoch: 1,
    };
    let value = Version {
        expires_at_ms: Some(1),
        ..Version::value("milk", 0)
    };
    expiring.event(actor(1_000), value);
    cluster.stop(&node("a"));
    cluster.stop(&node("d"));
    cluster.is_forced = true;
    cluster.change(&["b", "c"], &["a", "d"]);
    cluster.run(CLOCK_SKEW_MS_MAX + 70_000);
    assert!(cluster.placement.is_settled());
    for name in ["b", "c"] {
        arrive(&mut cluster, name, &key, &expiring);
        assert_eq!(cluster.object(&node(name), &key).values().count(), 1);
    }
    for _ in 0..2 {
        reap(&mut cluster);
    }
    let mut renewed = expiring.clone();
    renewed.discard(&renewed.context());
    renewed.event(actor(1_001), Version::value("eggs", 0));
    for name in ["b", "c"] {
        assert!(cluster.has(&node(name), &key), "the tombstone stays");
        for (returning, values) in [(&expiring, 0), (&renewed, 1)] {
            arrive(&mut cluster, name, &key, returning);
            assert_eq!(cluster.object(&node(name), &key).values().count(), values);
        }
    }
}
