//! Whose acknowledgements a put counts (Dynamo 4.5, 4.6, 4.9).
//!
//! Invariant: a copy that does not count for W is there, and is not counted.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::BucketName;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::ring::placement::{Leavers, Placement};
use std::sync::Arc;

#[test]
fn a_pending_owner_does_not_count_for_w_though_it_is_asked_to_stand_in_as_well() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 4); // Keeps no hints.
    let properties = Properties {
        n: 3,
        r: 2,
        w: 2,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    let name = BucketName::new("notes").expect("a good name");
    cluster.rule(BucketTable::from([(name, properties)]));
    cluster.start("d");
    cluster.is_mute = true; // Nothing switches.
    cluster.change(&["a", "b", "c", "d"], &[]);
    let placement = &cluster.placement;
    let mut keys = (0..50).map(|at| key("notes", &format!("k{at}")));
    let key = keys.find(|key| {
        let goal = placement.goal(placement.partition_of(key), 3);
        goal.contains(&node("d"))
    });
    let key = key.expect("d is to keep one of them");
    let owners = cluster.primaries(&key);
    // Two of three owners are gone: the coordinator and a pending owner are left.
    for id in &owners[1..] {
        cluster.stop(id);
    }
    let is_acknowledged = cluster.put(owners[0].as_str(), &key, "milk");
    cluster.run(6_000);
    assert_eq!(cluster.stored("d"), 1, "its copy, and no hint");
    assert!(cluster.has(&node("d"), &key));
    assert!(
        !is_acknowledged,
        "W = 2, and no hint was taken: {:?}",
        cluster.refused
    );
    assert_eq!(cluster.acknowledged, 0);
}

#[test]
fn a_put_sends_one_encoding_to_all_replicas() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 4);
    assert!(cluster.put("a", &key("notes", "list"), "milk"));
    let sent = cluster
        .sent
        .iter()
        .filter_map(|(_, _, message)| match message {
            Message::Write { object, .. } => Some(object.encode()),
            _ => None,
        });
    let sent: Vec<_> = sent.collect();
    assert_eq!(sent.len(), 2);
    assert_eq!(sent[0].as_ptr(), sent[1].as_ptr());
}

#[test]
fn a_node_that_has_left_is_no_fallback_for_members_that_have_not_heard_of_it() {
    for (is_draining, has_departed) in [(false, false), (true, false), (false, true)] {
        let mut cluster = Cluster::with(&["a", "b", "c"], 4, RepairSettings::default());
        let key = key("pairs", "list");
        let owners = cluster.primaries(&key);
        let fallback = cluster.ids().into_iter().find(|id| !owners.contains(id));
        let fallback = fallback.expect("two of three nodes own it");
        let mut leavers = Leavers::default();
        leavers
            .draining
            .extend(is_draining.then(|| fallback.clone()));
        leavers
            .departed
            .extend(has_departed.then(|| fallback.clone()));
        let view = Placement::clone(&cluster.placement).with_leavers(leavers);
        cluster.step(&fallback, Event::Placement(Arc::new(view)));
        cluster.stop(&owners[1]);
        cluster.w = Some(2);
        cluster.put(owners[0].as_str(), &key, "milk");
        cluster.run(6_000);
        assert_eq!(
            cluster.acknowledged,
            u64::from(!is_draining && !has_departed)
        );
    }
}
