//! What merges on put replaced, on all replicas: compared and repaired like the objects themselves (Dynamo 4.4, 4.7).
//!
//! Invariant: no test looks at a status where it can look at what is kept.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Policy, Properties};
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, Key};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three copies, of which two make a quorum, merged by the time of the write.
fn merging() -> Cluster {
    let mut cluster = Cluster::of(&NAMES, 4);
    let properties = Properties {
        n: 3,
        r: 2,
        w: 2,
        ack: Ack::Buffered,
        policy: Policy::LastWriteWins,
        merge_on_put: true,
        ..Properties::default()
    };
    let name = BucketName::new("notes").expect("a good name");
    cluster.rule(BucketTable::from([(name, properties)]));
    cluster
}

fn exchange(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ExchangeNow);
    }
    cluster.run(60_000);
}

fn kept(cluster: &mut Cluster, key: &Key) -> [usize; 3] {
    NAMES.map(|name| {
        let machine = cluster.machine_mut(&node(name));
        machine.inspect(key).expect("a good disk").1.len()
    })
}

/// "milk" on all replicas, then "eggs" merged over it while c is cut off.
fn merged_without_c(cluster: &mut Cluster, key: &Key) {
    assert!(cluster.put("a", key, "milk"));
    cluster.run(10_000);
    cluster.isolate("c");
    assert!(cluster.put("a", key, "eggs"), "a and b are two");
    cluster.run(10_000);
    cluster.mend_links();
    cluster.run(10_000);
}

#[test]
fn what_merges_replaced_survives_single_losses_that_are_repaired_in_between() {
    let mut cluster = merging();
    let key = key("notes", "cart");
    merged_without_c(&mut cluster, &key);
    cluster.get("b", &key); // Repairs the object of c.
    cluster.run(10_000);
    exchange(&mut cluster);
    assert_eq!(kept(&mut cluster, &key), [1, 1, 1], "after anti-entropy");
    for name in ["a", "b"] {
        cluster.wipe(name);
        cluster.cut(&node("a"), &node("b")); // It is filled again by c.
        cluster.start(name);
        exchange(&mut cluster);
        cluster.mend_links();
        exchange(&mut cluster);
        cluster.check_settled(std::slice::from_ref(&key));
        assert_eq!(
            kept(&mut cluster, &key),
            [1, 1, 1],
            "after {name} was wiped"
        );
    }
}

#[test]
fn a_read_repair_carries_what_merges_replaced_where_the_coordinator_keeps_it() {
    let mut cluster = merging();
    let key = key("notes", "cart");
    merged_without_c(&mut cluster, &key);
    cluster.get("b", &key);
    cluster.run(10_000);
    assert_eq!(kept(&mut cluster, &key), [1, 1, 1]);
}

#[test]
fn anti_entropy_carries_merges_where_objects_differ() {
    let mut cluster = merging();
    let key = key("notes", "cart");
    merged_without_c(&mut cluster, &key);
    exchange(&mut cluster);
    assert_eq!(kept(&mut cluster, &key), [1, 1, 1]);
}

/// More merges than are kept, of which each replica has missed another: all end with the same, and rest.
#[test]
fn replicas_that_missed_different_merges_end_with_the_same_ones_and_then_rest() {
    let mut cluster = merging();
    let keys: Vec<Key> = (0..20)
        .map(|at| key("notes", &format!("cart-{at}")))
        .collect();
    let mut written = 0;
    for round in 0..9 {
        let gone = NAMES[round % 3];
        cluster.isolate(gone);
        let via = NAMES[(round + 1) % 3];
        for key in &keys {
            written += u64::from(cluster.put(via, key, &format!("value {round}")));
        }
        cluster.run(10_000);
        cluster.mend_links();
        cluster.run(1_000);
    }
    assert_eq!(written, 180);
    exchange(&mut cluster);
    exchange(&mut cluster);
    for key in &keys {
        let dots = NAMES.map(|name| {
            let machine = cluster.machine_mut(&node(name));
            let (_, replaced) = machine.inspect(key).expect("a good disk");
            let mut dots: Vec<_> = replaced.iter().map(|merge| merge.dot).collect();
            dots.sort();
            dots
        });
        assert!(!dots[0].is_empty());
        assert_eq!(dots[0], dots[1], "{key}");
        assert_eq!(dots[0], dots[2], "{key}");
    }
    let before = (cluster.storage_writes(), cluster.repairs());
    exchange(&mut cluster);
    keys.iter().for_each(|key| cluster.get("b", key));
    cluster.run(10_000);
    assert_eq!((cluster.storage_writes(), cluster.repairs()), before);
}

/// One clock that is ahead ends the retention of a merge earlier on its node, and the others do not fight about it.
#[test]
fn different_ends_of_retention_cause_no_repair() {
    let mut cluster = merging();
    let hour_ms = 60 * 60 * 1_000;
    cluster.sim.now_ms = 1_000 * hour_ms;
    cluster.set_ahead(node("c"), 48 * hour_ms);
    let key = key("notes", "cart");
    for (number, value) in ["milk", "eggs", "bread"].into_iter().enumerate() {
        assert!(cluster.put("a", &key, value));
        cluster.run(5_000);
        cluster.sim.now_ms += number as u64 * 25 * hour_ms; // Past the retention of what came before.
        cluster.run(5_000);
    }
    exchange(&mut cluster);
    exchange(&mut cluster);
    let before = (cluster.storage_writes(), cluster.repairs());
    exchange(&mut cluster);
    assert_eq!((cluster.storage_writes(), cluster.repairs()), before);
}
