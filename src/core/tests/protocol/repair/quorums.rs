//! Buckets that get another N, R or W while they hold data (`docs/design.md#changing-n-r-or-w`).
//!
//! Invariant: a key that was acknowledged is found through every node at every moment, and is on exactly N disks in the end.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::names::{BucketName, Key};

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn keys(count: usize) -> Vec<Key> {
    let key = |number| key("notes", &format!("key-{number}"));
    (0..count).map(key).collect()
}

/// A cluster with one bucket and some keys in it.
fn filled((n, r, w): (u8, u8, u8), keys: &[Key]) -> Cluster {
    let mut cluster = Cluster::of(&NODES, 16);
    let properties = Properties {
        n,
        r,
        w,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    let name = BucketName::new("notes").expect("a good name");
    cluster.rule(BucketTable::from([(name, properties)]));
    for (number, key) in keys.iter().enumerate() {
        let via = NODES[number % NODES.len()];
        assert!(cluster.put(via, key, "first"), "{key}");
    }
    cluster
}

fn is_found(cluster: &mut Cluster, via: &str, key: &Key) -> bool {
    cluster.got = None;
    cluster.get(via, key);
    let got = cluster.got.take().expect("answered at once");
    let reply = got.unwrap_or_else(|error| panic!("{key} through {via}: {error}"));
    !reply.siblings.is_empty()
}

#[track_caller]
fn check_found(cluster: &mut Cluster, keys: &[Key]) {
    let missed: Vec<String> = (keys.iter())
        .flat_map(|key| NODES.map(|via| (via, key)))
        .filter(|(via, key)| !is_found(cluster, via, key))
        .map(|(via, key)| format!("{key} through {via}"))
        .collect();
    assert_eq!(missed, Vec::<String>::new());
}

#[test]
fn added_replicas_are_not_believed_before_they_are_filled() {
    for before in [(1, 1, 1), (2, 1, 2)] {
        let keys = keys(100);
        let mut cluster = filled(before, &keys);
        cluster.deaf.insert(node("e"));
        cluster.set_quorums("notes", (3, 2, 2));
        cluster.run(10_000);
        assert!(!cluster.is_filled(), "e works by the old settings");
        check_found(&mut cluster, &keys);
        cluster.deaf.clear();
        cluster.tell_buckets("e");
        cluster.run(60_000);
        assert!(cluster.is_filled());
        check_found(&mut cluster, &keys);
        cluster.check_settled(&keys);
    }
}

#[test]
fn what_a_node_writes_by_the_old_settings_is_copied_too() {
    let keys = keys(60);
    let mut cluster = filled((1, 1, 1), &keys[..30]);
    cluster.deaf.insert(node("e"));
    cluster.set_quorums("notes", (3, 2, 2));
    cluster.run(10_000);
    for key in &keys[30..] {
        assert!(cluster.put("e", key, "late"));
    }
    check_found(&mut cluster, &keys);
    cluster.deaf.clear();
    cluster.tell_buckets("e");
    cluster.run(60_000);
    assert!(cluster.is_filled());
    cluster.check_settled(&keys);
}

#[test]
fn n_is_raised_twice_while_a_replica_is_away_and_comes_back_without_its_disk() {
    let keys = keys(80);
    let mut cluster = filled((3, 2, 2), &keys);
    cluster.wipe("d");
    cluster.set_quorums("notes", (4, 2, 3));
    cluster.run(5_000);
    cluster.set_quorums("notes", (5, 3, 3));
    cluster.run(5_000);
    assert!(
        !cluster.is_filled(),
        "d may be the only one that has something"
    );
    cluster.start("d");
    check_found(&mut cluster, &keys);
    cluster.run(60_000);
    assert!(cluster.is_filled());
    cluster.check_settled(&keys);
}

#[test]
fn replicas_that_are_given_up_hand_over_what_they_alone_hold() {
    let keys = keys(80);
    let mut cluster = filled((3, 2, 2), &keys[..40]);
    for key in &keys[40..] {
        let first = cluster.primaries(key).remove(0);
        // Whoever is left when N is one has not got it.
        cluster.isolate(first.as_str());
        let second = cluster.primaries(key).remove(1);
        assert!(cluster.put(second.as_str(), key, "second"), "{key}");
        cluster.run(2_000);
        cluster.mend_links();
        assert!(!cluster.has(&first, key));
    }
    cluster.run(10_000);
    cluster.set_quorums("notes", (1, 1, 1));
    check_found(&mut cluster, &keys);
    cluster.run(60_000);
    assert!(cluster.is_filled());
    check_found(&mut cluster, &keys);
    cluster.check_settled(&keys);
}

#[test]
fn quorums_that_did_not_overlap_and_now_do_are_filled_first() {
    let keys = keys(40);
    let mut cluster = filled((3, 1, 1), &[]);
    for key in &keys {
        cluster.put_to_one(key, "first");
    }
    cluster.set_quorums("notes", (3, 2, 2));
    check_found(&mut cluster, &keys);
    cluster.run(60_000);
    assert!(cluster.is_filled());
    cluster.check_settled(&keys);
}

#[test]
fn members_change_while_replicas_are_being_added() {
    let keys = keys(100);
    let mut cluster = filled((1, 1, 1), &keys);
    cluster.start("f");
    cluster.change(&["b", "c", "d", "e", "f"], &[]);
    cluster.run(50);
    cluster.set_quorums("notes", (3, 2, 2));
    for _ in 0..50 {
        cluster.run(100);
        let missed = keys.iter().find(|key| !is_found(&mut cluster, "c", key));
        assert_eq!(missed, None);
    }
    cluster.run(60_000);
    assert!(cluster.placement.is_settled() && cluster.is_filled());
    cluster.check_settled(&keys);
}

#[test]
fn a_replica_that_is_being_given_up_counts_for_w_and_not_for_pw() {
    for (pw, acknowledged) in [(0, 1), (1, 0)] {
        let mut cluster = filled((3, 2, 2), &[]);
        let key = key("notes", "list");
        let owners = cluster.primaries(&key);
        cluster.deaf.insert(owners[1].clone()); // Keeps the transition open.
        cluster.set_quorums("notes", (1, 1, 1));
        cluster.silence(owners[0].clone());
        cluster.pw = Some(pw);
        cluster.put(owners[2].as_str(), &key, "milk");
        cluster.run(6_000);
        assert_eq!(cluster.acknowledged, acknowledged, "pw = {pw}");
    }
}
