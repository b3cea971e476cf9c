//! Changes of the members that are committed over partitions that still move, by somebody who has not heard how far they
//! are (`docs/design.md#membership-changes`).
//!
//! Plays the catalogs: what every node has said reaches all of them. `src/core/tests/protocol/membership.rs` plays those, and no data.
//!
//! Invariant: a key that was acknowledged is found at the owners that the change names, in its first moment and at its end.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_core::repair::transfer::TransferStage;

const OLD: [&str; 14] = [
    "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n",
];
const NEW: [&str; 6] = ["o", "p", "q", "r", "s", "t"];

/// What the one that cancels has heard of the join.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Heard {
    Nothing,
    All,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Written {
    BeforeTheJoin,
    AfterTheSwitch,
}

/// How the bucket keeps its keys, and whether one of the owners is down when they are read.
#[derive(Clone, Copy)]
struct Quorum {
    n: u8,
    quorum: u8,
    is_one_down: bool,
}

const ONE_COPY: Quorum = Quorum {
    n: 1,
    quorum: 1,
    is_one_down: false,
};
const THREE_COPIES: Quorum = Quorum {
    n: 3,
    quorum: 2,
    is_one_down: true,
};

fn table(kept: Quorum) -> BucketTable {
    let properties = Properties {
        n: kept.n,
        r: kept.quorum,
        w: kept.quorum,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    BucketTable::from([(BucketName::new("notes").expect("a good name"), properties)])
}

fn notes(count: usize) -> Vec<Key> {
    let all = (0..count).map(|at| key("notes", &format!("k{at}")));
    all.collect()
}

/// A join of six goes on while one member, which has heard of it, is cut off. What it has to do itself waits for it; the
/// rest switches, and is dropped by who gave it away. Then it is told to cancel, and comes back. Keys whose puts were
/// not acknowledged at once are left out.
fn cancelled(kept: Quorum, keys: &mut Vec<Key>, written: Written, heard: Heard) -> Cluster {
    let all: Vec<&str> = OLD.iter().chain(&NEW).copied().collect();
    let mut cluster = Cluster::of(&OLD, 128);
    cluster.rule(table(kept));
    let mut put = |cluster: &mut Cluster| {
        keys.retain(|key| {
            let owners = cluster.primaries(key).into_iter();
            let via = owners.into_iter().find(|id| *id != node("n"));
            via.is_some_and(|via| cluster.put(via.as_str(), key, "milk"))
        });
        cluster.run(10_000);
    };
    if written == Written::BeforeTheJoin {
        put(&mut cluster);
    }
    NEW.iter().for_each(|name| cluster.start(name));
    cluster.stop(&node("n"));
    cluster.change(&all, &[]);
    let nothing = cluster.placement.clone();
    cluster.run(120_000);
    let left = cluster.placement.unsettled().count();
    assert!((1..128).contains(&left), "{left} partitions wait for n");
    if written == Written::AfterTheSwitch {
        put(&mut cluster);
    }
    cluster.start("n");
    for id in cluster.ids() {
        cluster.step(&id, Event::Pause(true));
    }
    let view = match heard {
        Heard::Nothing => nothing,
        Heard::All => cluster.placement.clone(),
    };
    cluster.change_seen_from(&view, &OLD, &[]);
    cluster
}

/// Reads every key in the first moment of the change, each at a node that keeps no copy of it.
fn missing(kept: Quorum, heard: Heard) -> Vec<String> {
    let mut keys = notes(400);
    let mut cluster = cancelled(kept, &mut keys, Written::BeforeTheJoin, heard);
    let mut missing = Vec::new();
    for key in &keys {
        let owners = cluster.primaries(key);
        let reader = OLD.iter().find(|name| !owners.contains(&node(name)));
        let down = owners
            .into_iter()
            .find(|id| kept.is_one_down && cluster.has(id, key));
        let machine = down.as_ref().and_then(|id| cluster.stop(id));
        cluster.got = None;
        cluster.get(reader.expect("somebody"), key);
        if matches!(&cluster.got, Some(Ok(reply)) if reply.versions.is_empty()) {
            missing.push(key.to_string());
        }
        if let (Some(id), Some(machine)) = (down, machine) {
            cluster.resume(id, machine);
        }
    }
    missing
}

#[test]
fn every_key_is_found_when_a_join_is_cancelled_by_one_that_has_heard_of_all_of_it() {
    assert_eq!(missing(ONE_COPY, Heard::All), Vec::<String>::new());
    assert_eq!(missing(THREE_COPIES, Heard::All), Vec::<String>::new());
}

#[test]
fn every_key_of_one_copy_is_found_when_a_join_is_cancelled_from_a_view_that_is_behind() {
    assert_eq!(missing(ONE_COPY, Heard::Nothing), Vec::<String>::new());
}

#[test]
fn every_key_of_three_copies_is_found_when_a_join_is_cancelled_from_a_view_that_is_behind() {
    assert_eq!(missing(THREE_COPIES, Heard::Nothing), Vec::<String>::new());
}

#[test]
fn newcomers_that_are_cancelled_from_a_view_that_is_behind_hand_over_what_only_they_hold() {
    let mut keys = notes(600);
    let kept = THREE_COPIES;
    let written = Written::AfterTheSwitch;
    let mut cluster = cancelled(kept, &mut keys, written, Heard::Nothing);
    let held = |cluster: &Cluster, key: &Key| OLD.iter().any(|name| cluster.has(&node(name), key));
    let alone = keys.iter().filter(|key| !held(&cluster, key)).count();
    assert!(alone > 0, "some are on newcomers alone");
    let waited_for: Vec<NodeId> = cluster.placement.nodes().to_vec();
    assert!(!cluster.placement.is_settled(), "somebody has to give");
    assert!(NEW.iter().all(|name| waited_for.contains(&node(name))));
    for id in cluster.ids() {
        cluster.step(&id, Event::Pause(false));
    }
    cluster.run(120_000);
    assert!(cluster.placement.is_settled());
    for name in NEW {
        cluster.stop(&node(name));
    }
    let lost: Vec<&Key> = keys.iter().filter(|key| !held(&cluster, key)).collect();
    assert_eq!(lost, Vec::<&Key>::new(), "of {}", keys.len());
}

#[test]
fn a_stray_copy_is_kept_until_all_that_take_part_name_the_same_owners() {
    let keys = super::keys(200);
    let mut cluster = super::filled(&["a", "b", "c", "d"], 16, &keys);
    cluster.start("e");
    cluster.disagrees = true;
    cluster.change(&["a", "b", "c", "d", "e"], &[]);
    cluster.run(60_000);
    assert!(cluster.placement.is_settled());
    let dropped = |cluster: &Cluster| -> u64 {
        let machines = cluster.machines();
        machines.map(|m| m.activity().strays_handed_over).sum()
    };
    assert_eq!(dropped(&cluster), 0);
    cluster.disagrees = false;
    cluster.spread();
    cluster.run(60_000);
    assert!(dropped(&cluster) > 0);
    cluster.check_settled(&keys);
}

#[test]
fn a_stranger_by_a_change_that_lost_hands_over_all_it_has_and_says_so_only_then() {
    let mut cluster = Cluster::of(&["a", "b", "c", "d"], 16);
    cluster.rule(table(THREE_COPIES));
    let (first, view) = (cluster.last_change(), cluster.placement.clone());
    for name in ["e", "f", "g"] {
        cluster.start(name);
    }
    cluster.change(&["a", "e", "f", "g"], &[]);
    cluster.run(60_000);
    assert!(cluster.placement.is_settled());
    let keys = notes(100);
    for key in &keys {
        let via = cluster.primaries(key)[0].clone();
        assert!(cluster.put(via.as_str(), key, "written beside"));
    }
    cluster.run(10_000);
    // The other side has changed the members as well, and its change wins.
    cluster.told.clear();
    cluster.overrule(&first, &view, &["a", "b", "c", "d"], &["e", "f", "g"]);
    assert!(
        !cluster.placement.is_settled(),
        "some are on strangers alone"
    );
    cluster.cut(&node("b"), &node("e"));
    cluster.run(60_000);
    let drained = |cluster: &Cluster, name: &str| {
        let told = cluster.told.iter();
        told.filter(|(id, _, stage)| *id == node(name) && *stage == TransferStage::Drained)
            .count()
    };
    assert_eq!(drained(&cluster, "e"), 0, "an owner lacks what it has");
    assert_eq!((drained(&cluster, "f"), drained(&cluster, "g")), (16, 16));
    cluster.mend_links();
    cluster.run(60_000);
    assert_eq!(drained(&cluster, "e"), 16);
    assert!(["e", "f", "g"].iter().all(|name| cluster.stored(name) == 0));
    for name in ["e", "f", "g"] {
        cluster.stop(&node(name));
    }
    for key in &keys {
        let owners = cluster.primaries(key);
        assert!(owners.iter().all(|id| cluster.has(id, key)), "{key}");
    }
}
