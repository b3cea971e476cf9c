//! A burst of puts to a key with a large object holds up that key only (invariant 14).

use super::cluster::{Cluster, key, node};
use rejoin_core::coordinator::request::PutError;
use rejoin_core::machine::event::Event;
use rejoin_core::names::Key;

const SIBLINGS: usize = 20;
const BURST: usize = 32;

/// Three nodes that hold siblings of 1 MiB under one key.
fn cluster() -> (Cluster, Key) {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let heavy = key("notes", "heavy");
    cluster.w = Some(2);
    for _ in 0..SIBLINGS {
        cluster.begin_put("a", &heavy, &"x".repeat(1 << 20));
        cluster.run(1);
        cluster.sent.clear();
    }
    cluster.run(10_000);
    assert_eq!(std::mem::take(&mut cluster.acknowledged), SIBLINGS as u64);
    (cluster, heavy)
}

#[test]
fn another_key_does_not_wait_for_the_burst_whose_puts_run_one_at_a_time() {
    let (mut cluster, heavy) = cluster();
    for _ in 0..BURST {
        cluster.begin_put("a", &heavy, "1");
    }
    cluster.begin_put("a", &key("notes", "light"), "1");
    cluster.deliver();
    assert_eq!(cluster.acknowledged, 2, "the first put, and the light one");

    for stored in 2..=BURST {
        cluster.sent.clear();
        for _ in 0..3 {
            cluster.step(&node("a"), Event::Tick);
        }
        cluster.deliver();
        let values = cluster.object(&node("a"), &heavy).values().count();
        assert_eq!(values, SIBLINGS + stored);
    }
    assert_eq!(cluster.acknowledged, BURST as u64 + 1);
}

#[test]
fn puts_that_wait_beyond_their_deadline_are_not_stored_and_the_key_stays_writable() {
    let (mut cluster, heavy) = cluster();
    for _ in 0..BURST {
        cluster.begin_put("a", &heavy, "1");
    }
    cluster.deliver();
    cluster.sim.now_ms += 20_000;
    cluster.run(1);
    assert_eq!(cluster.refused.len(), BURST - 1);
    let is_not_stored = |error: &PutError| matches!(error, PutError::NotStored(_));
    assert!(cluster.refused.iter().all(is_not_stored));
    assert!(cluster.put("a", &heavy, "2"));
    let values = cluster.object(&node("a"), &heavy).values().count();
    assert_eq!(values, SIBLINGS + 2);
}

#[test]
fn the_line_empties_in_one_tick_once_the_siblings_are_replaced() {
    let (mut cluster, heavy) = cluster();
    cluster.put_over("a", &heavy, "merged");
    for _ in 0..BURST {
        cluster.begin_put("a", &heavy, "1");
    }
    cluster.step(&node("a"), Event::Tick);
    cluster.deliver();
    assert_eq!(cluster.acknowledged, BURST as u64 + 1);
}
