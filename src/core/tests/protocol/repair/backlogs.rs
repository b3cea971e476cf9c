//! Hints and anti-entropy do not do the same work twice (law 18).

use super::cluster::{Cluster, key, node};
use rejoin_core::limits::HINT_BACKLOG_MIN;
use rejoin_core::machine::event::Event;
use rejoin_core::names::Key;
use rejoin_core::repair::settings::RepairSettings;

fn comparing_every(interval_ms: u64) -> Cluster {
    let settings = RepairSettings {
        anti_entropy_interval_ms: interval_ms,
        reap_interval_ms: 0,
        ..RepairSettings::default()
    };
    Cluster::with(&["a", "b", "c"], 2, settings)
}

fn rounds(cluster: &Cluster, name: &str) -> u64 {
    cluster.machine(&node(name)).anti_entropy().rounds_finished
}

/// `c` has just returned, and `a` has hints for it.
fn with_backlog(interval_ms: u64) -> (Cluster, Vec<Key>) {
    let mut cluster = comparing_every(interval_ms);
    cluster.stop(&node("c"));
    let keys = Vec::from_iter((0..5_000).map(|number| key("notes", &number.to_string())));
    for key in &keys {
        cluster.put("a", key, "missed");
    }
    cluster.run(30_000);
    cluster.start("c");
    let back = Event::Peer {
        node: node("c"),
        is_connected: true,
    };
    cluster.step(&node("a"), back);
    (cluster, keys)
}

#[test]
fn anti_entropy_leaves_a_backlog_to_the_hints_and_then_goes_on() {
    let (mut cluster, keys) = with_backlog(200);
    cluster.run(10_000);
    cluster.check_settled(&keys);
    assert_eq!(cluster.repairs(), 0);
    assert!(rounds(&cluster, "c") > 0);
}

#[test]
fn move_does_not_wait_for_a_backlog() {
    let (mut cluster, _) = with_backlog(0);
    cluster.run(100);
    assert!(cluster.stored("c") as u64 > HINT_BACKLOG_MIN);
    cluster.is_mute = true;
    cluster.start("d");
    cluster.change(&["b", "c", "d"], &[]);
    cluster.step(&node("b"), Event::ExchangeNow);
    cluster.run(1_900);
    assert_eq!(rounds(&cluster, "b"), 1);
}

#[test]
fn deletes_are_no_backlog_whatever_the_clock_says() {
    let mut cluster = comparing_every(200);
    cluster.set_ahead(node("b"), 60_000);
    for number in 0..6 * HINT_BACKLOG_MIN {
        let key = key("notes", &number.to_string());
        cluster.put("a", &key, "brief");
        cluster.delete("a", &key);
        cluster.run(2);
    }
    assert!(rounds(&cluster, "b") >= 10, "{}", rounds(&cluster, "b"));
}
