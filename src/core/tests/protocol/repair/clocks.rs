//! One wall clock that is ahead: it may hide what has not expired, and destroys nothing (law 1, law 3).
//!
//! Invariant: what is live by the clock of the test is looked for where it is stored.

use super::cluster::{Cluster, key, node};
use bytes::Bytes;
use rejoin_core::bucket::activation::Retention;
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::dot::{Actor, Dot, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::machine::event::Event;
use rejoin_core::names::BucketName;
use rejoin_core::replica::layout::ReplicaRole;
use rejoin_core::replica::record::MergeLogEntry;
use rejoin_core::replica::store::ReplicaStore;
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::memory::Memory;

const PARTITION: PartitionId = PartitionId(0);
const HOUR_MS: u64 = 60 * 60 * 1_000;

fn table(retention: Retention) -> BucketTable {
    let properties = Properties {
        n: 3,
        r: 2,
        w: 2,
        ack: Ack::Buffered,
        retention,
        ..Properties::default()
    };
    BucketTable::from([(BucketName::new("notes").expect("a good name"), properties)])
}

#[test]
fn a_put_through_a_clock_that_is_ahead_destroys_no_live_sibling() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 4);
    cluster.sim.now_ms = 1_000 * HOUR_MS;
    cluster.rule(table(Retention::default()));
    cluster.set_ahead(node("b"), 24 * HOUR_MS);
    let key = key("notes", "cart");
    cluster.begin_lasting_put("a", &key, "lent for half an hour", Ttl::Of(HOUR_MS / 2));
    cluster.run(1_000);
    assert!(cluster.put("b", &key, "other"));
    cluster.run(1_000);
    for name in ["a", "b", "c"] {
        let object = cluster.object(&node(name), &key);
        let live = object.live(cluster.sim.now_ms).count();
        assert_eq!(live, 2, "nobody has seen the first: {name} has {object:?}");
    }
}

/// A bucket into which everybody writes blindly for a while must not grow for ever.
#[test]
fn a_coordinator_forgets_what_it_wrote_itself_once_its_time_has_passed_by_the_same_clock() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 4);
    cluster.sim.now_ms = 1_000 * HOUR_MS;
    cluster.rule(table(Retention::default()));
    let key = key("notes", "cart");
    for _ in 0..40 {
        cluster.begin_lasting_put("a", &key, "for a minute", Ttl::Of(60_000));
        cluster.run(60_000);
    }
    for name in ["a", "b", "c"] {
        let stored = cluster.object(&node(name), &key).versions().count();
        assert!(stored <= 8, "{stored} of 40 are still stored at {name}");
    }
    // Its clock is set ahead: what it wrote before has not lived for longer than it has.
    cluster.begin_lasting_put("a", &key, "lent for an hour", Ttl::Of(HOUR_MS));
    cluster.run(1_000);
    cluster.set_ahead(node("a"), 24 * HOUR_MS);
    assert!(cluster.put("a", &key, "other"));
    cluster.run(1_000);
    let object = cluster.object(&node("c"), &key);
    let lent = |version: &&Version| version.bytes() == Some(&Bytes::from("lent for an hour"));
    assert_eq!(
        object.live(cluster.sim.now_ms).filter(lent).count(),
        1,
        "{object:?}"
    );
}

fn reap(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(40_000);
}

#[test]
fn a_record_of_which_all_has_expired_goes_once_every_clock_says_so() {
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 4);
    cluster.sim.now_ms = 1_000 * HOUR_MS;
    cluster.rule(table(Retention::default()));
    let key = key("notes", "cart");
    let via = cluster.primaries(&key)[0].clone();
    cluster.begin_lasting_put(via.as_str(), &key, "for a minute", Ttl::Of(60_000));
    cluster.run(1_000);
    let holders = |cluster: &Cluster| {
        let ids = cluster.ids();
        ids.iter().filter(|id| cluster.has(id, &key)).count()
    };
    // Whoever walks has a clock that is ahead, and so has one more.
    for id in cluster.primaries(&key).into_iter().take(2) {
        cluster.set_ahead(id, 24 * HOUR_MS);
    }
    reap(&mut cluster);
    assert_eq!(
        holders(&cluster),
        3,
        "two of four clocks say that it is not over"
    );
    for id in cluster.ids() {
        cluster.set_ahead(id, 0);
    }
    reap(&mut cluster);
    assert_eq!(holders(&cluster), 3, "it has not expired for long enough");
    cluster.sim.now_ms += HOUR_MS;
    cluster.run(1_000);
    reap(&mut cluster);
    assert_eq!(holders(&cluster), 0, "it has expired for all");
}

/// One copy: its only owner is not asked alone, those who keep nothing have clocks as well.
#[test]
fn the_only_owner_of_an_expired_record_does_not_decide_alone() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 4);
    cluster.sim.now_ms = 1_000 * HOUR_MS;
    let mut buckets = table(Retention::default());
    for properties in buckets.values_mut() {
        (properties.n, properties.r, properties.w) = (1, 1, 1);
    }
    cluster.rule(buckets);
    let key = key("notes", "cart");
    let owner = cluster.primaries(&key)[0].clone();
    cluster.begin_lasting_put(owner.as_str(), &key, "for a minute", Ttl::Of(60_000));
    cluster.run(1_000);
    cluster.set_ahead(owner.clone(), 24 * HOUR_MS);
    reap(&mut cluster);
    assert!(
        cluster.has(&owner, &key),
        "the clocks of two others say that it is not over"
    );
}

fn merge(epoch: u64, at_ms: u64) -> MergeLogEntry {
    MergeLogEntry {
        dot: Dot {
            actor: Actor {
                incarnation: Incarnation(9),
                epoch,
            },
            counter: 1,
        },
        merged_by: None,
        merged_at_ms: at_ms,
        inputs: vec![Version::value("input", at_ms)],
        provenance: None,
    }
}

#[test]
fn a_merge_by_a_clock_that_is_ahead_ends_no_retention() {
    let key = key("notes", "cart");
    let now_ms = 1_000 * HOUR_MS;
    let mut copies = ReplicaStore::new(Memory::default(), Incarnation(1));
    copies.keep_merges(&table(Retention {
        age_ms: HOUR_MS / 2,
        ..Retention::default()
    }));
    for (epoch, at_ms) in [(1, now_ms), (2, now_ms + 1_000 + HOUR_MS)] {
        let mut object = Object::default();
        let actor = merge(epoch, at_ms).dot.actor;
        object.event(actor, Version::value("merged", at_ms));
        let replaced = [merge(epoch, at_ms)];
        let written = copies.write(&ReplicaRole::Home, PARTITION, &key, object, &replaced);
        assert_eq!(written, Ok(true));
    }
    let kept = copies.retained(PARTITION, &key);
    let kept = kept.expect("memory does not fail").len();
    assert_eq!(
        kept, 2,
        "the first is a second old, and is kept for half an hour"
    );
}

/// A context names an actor with as many writes as a number can count, and this node is to go on counting.
#[test]
fn a_forged_count_overflows_nothing_in_any_role() {
    let key = key("notes", "cart");
    let mut copies = ReplicaStore::new(Memory::default(), Incarnation(1));
    let hint = ReplicaRole::Hint(node("b"));
    let none = Context::default();
    let mut put = |place: &ReplicaRole, context: &Context, text: &'static str| {
        let version = Version::value(text, 1);
        copies
            .coordinate(place, PARTITION, &key, context, version, None)
            .expect("memory does not fail")
    };
    let actor = put(&hint, &none, "kept for b").dot.actor;
    let forged = Context::from_clock([(actor, u64::MAX)].into_iter());
    put(&ReplicaRole::Home, &forged, "over a forged context");
    let last = put(&hint, &none, "kept for b again");
    assert_ne!(
        last.dot.actor, actor,
        "its count has no room for another write"
    );
    let again = put(&hint, &forged, "and again");
    assert_ne!(again.dot, last.dot);
    let stored = copies.record_at(&hint, PARTITION, &key);
    let stored = stored.expect("memory does not fail").object;
    assert_eq!(stored, again.object, "what was stored can be read");
    assert_eq!(copies.counters().checksum_errors, 0);
}
