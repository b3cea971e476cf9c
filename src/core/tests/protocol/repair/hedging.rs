//! A hedged get asks R replicas, and the others only if it has a reason (`docs/design.md#reads`).

use super::cluster::{Cluster, key, node};
use rejoin_core::coordinator::request::{GetRequest, ReadOptions};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key, NodeId};
use rejoin_core::repair::settings::RepairSettings;

const HEDGE_MS: u64 = 5;

fn cluster(r: u8) -> (Cluster, Key) {
    let settings = RepairSettings {
        hedge_after_ms: HEDGE_MS,
        anti_entropy_interval_ms: 0,
        hints_max: 0, // Only gets repair.
        ..RepairSettings::default()
    };
    let (mut cluster, key) = (
        Cluster::with(&["a", "b", "c"], 1, settings),
        key("notes", "k"),
    );
    cluster.set_quorums("notes", (3, r, 1));
    cluster.run_until(Cluster::is_filled);
    assert!(cluster.put("a", &key, "first"));
    (cluster, key)
}

fn asked(cluster: &Cluster) -> Vec<NodeId> {
    let reads = cluster
        .sent
        .iter()
        .filter(|sent| matches!(sent.2, Message::Read { .. }));
    reads.map(|(_, to, _)| to.clone()).collect()
}

/// Begins a get, and returns the peers that it has asked without waiting.
fn get(cluster: &mut Cluster, via: &str, key: &Key) -> Vec<NodeId> {
    cluster.sent.clear();
    cluster.got = None;
    cluster.get(via, key);
    asked(cluster)
}

#[test]
fn where_replicas_agree_most_gets_ask_one_peer_and_the_peers_take_turns() {
    let (mut cluster, key) = cluster(2);
    let mut all = Vec::new();
    for _ in 0..320 {
        all.push(get(&mut cluster, "a", &key));
        let reply = cluster.got.take().expect("an answer").expect("a value");
        assert_eq!(reply.replicas_answered, 2);
        cluster.run(2_000);
        assert_eq!(
            cluster.sent.len(),
            2 * asked(&cluster).len(),
            "nobody is probed"
        );
    }
    let count = |peers: &[&str]| {
        let peers: Vec<NodeId> = peers.iter().map(|name| node(name)).collect();
        all.iter().filter(|asked| **asked == peers).count()
    };
    let (b, c) = (count(&["b"]), count(&["c"]));
    assert!(
        b > 120 && c > 120 && (280..315).contains(&(b + c)),
        "{b} and {c}"
    );
}

#[test]
fn a_silent_replica_costs_the_delay_and_nothing_once_it_is_suspected() {
    let (mut cluster, key) = cluster(2);
    cluster.silence(node("b"));
    let is_held_up = (0..20).any(|_| get(&mut cluster, "a", &key) == [node("b")]);
    assert!(is_held_up && cluster.got.is_none());
    cluster.run(HEDGE_MS - 1);
    assert!(cluster.got.is_none());
    cluster.run(1);
    assert!(matches!(cluster.got, Some(Ok(_))));
    cluster.run(1_100);
    for _ in 0..20 {
        get(&mut cluster, "a", &key);
        assert!(matches!(cluster.got, Some(Ok(_))));
    }
}

#[test]
fn a_get_whose_deadline_is_shorter_than_the_delay_survives_a_silent_replica() {
    let (mut cluster, key) = cluster(2);
    cluster.silence(node("b"));
    let is_held_up = (0..20).any(|client| {
        cluster.got = None;
        let event = Event::Get {
            client: ClientId(1_000 + client),
            request: GetRequest {
                key: key.clone(),
                options: ReadOptions::default(),
            },
            timeout_ms: HEDGE_MS - 1,
        };
        cluster.step(&node("a"), event);
        cluster.deliver();
        cluster.got.is_none()
    });
    assert!(is_held_up);
    cluster.run(HEDGE_MS);
    assert!(matches!(cluster.got, Some(Ok(_))), "{:?}", cluster.got);
}

#[test]
fn a_replica_that_cannot_be_reached_costs_no_delay() {
    for lost in ["b", "c"] {
        let (mut cluster, key) = cluster(2);
        cluster.cut(&node("a"), &node(lost));
        get(&mut cluster, "a", &key);
        assert!(matches!(cluster.got, Some(Ok(_))), "without {lost}");
    }
}

#[test]
fn a_get_that_meets_a_difference_asks_and_repairs_all_replicas() {
    let (mut cluster, key) = cluster(2);
    for _ in 0..8 {
        let ahead = cluster.put_to_one(&key, "second");
        cluster.run(10_000); // They find each other again.
        assert_eq!(get(&mut cluster, ahead.as_str(), &key).len(), 2);
        cluster.check_settled(std::slice::from_ref(&key));
    }
}

#[test]
fn with_r_of_one_most_gets_ask_no_peer_unless_the_coordinator_lacks_the_key() {
    let (mut cluster, held) = cluster(1);
    let mut unhedged = |key: &Key| {
        (0..160)
            .filter(|_| get(&mut cluster, "a", key).len() == 2)
            .count()
    };
    assert!((3..25).contains(&unhedged(&held)));
    assert_eq!(unhedged(&key("notes", "other")), 160);
}
