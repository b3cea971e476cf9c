//! Which replicas send their object for a get: only those that differ from the coordinator's own.

use super::cluster::{Cluster, key, node};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::Key;
use rejoin_core::replica::layout::object_key;

/// The objects and the matches that a get through `via` was sent.
fn replies(cluster: &mut Cluster, via: &str, key: &Key) -> (usize, usize) {
    cluster.sent.clear();
    cluster.get(via, key);
    let count = |is: fn(&Message) -> bool| cluster.sent.iter().filter(|sent| is(&sent.2)).count();
    (
        count(|message| matches!(message, Message::ReadReply { .. })),
        count(|message| matches!(message, Message::ReadMatch { .. })),
    )
}

#[test]
fn replicas_that_agree_with_the_coordinator_send_no_value_and_count_for_the_quorum() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    cluster.set_quorums("notes", (3, 3, 3));
    let key = key("notes", "k");
    assert!(cluster.put("a", &key, "first"));
    assert_eq!(replies(&mut cluster, "b", &key), (0, 2));
    let reply = cluster.got.take().expect("an answer").expect("a value");
    assert_eq!((reply.replicas_answered, reply.primaries_answered), (3, 3));
    assert_eq!(reply.versions[0].bytes().expect("a value"), "first");
}

#[test]
fn replicas_that_differ_send_their_objects_and_whoever_is_stale_is_repaired() {
    for is_coordinator_stale in [false, true] {
        let mut cluster = Cluster::of(&["a", "b", "c"], 1);
        let key = key("notes", "k");
        assert!(cluster.put("a", &key, "first"));
        let ahead = cluster.put_to_one(&key, "second");
        cluster.run(10_000); // They find each other again.
        let (via, expected) = match is_coordinator_stale {
            true => (cluster.primaries(&key).remove(1), (1, 1)),
            false => (ahead, (2, 0)),
        };
        assert_eq!(replies(&mut cluster, via.as_str(), &key), expected);
        cluster.check_settled(std::slice::from_ref(&key));
    }
}

#[test]
fn a_coordinator_without_a_replica_is_sent_the_objects() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 1);
    let key = key("pairs", "k");
    assert!(cluster.put("a", &key, "first"));
    let primaries = cluster.primaries(&key);
    let is_outside = |name: &&str| !primaries.contains(&node(name));
    let via = ["a", "b", "c"].into_iter().find(is_outside).expect("one");
    assert_eq!(replies(&mut cluster, via, &key), (2, 0));
}

/// Both other replicas have confirmed the clock of a record that is too large for their caches.
fn with_confirmed_record(key: &Key) -> Cluster {
    let names = ["a", "b", "c"];
    let mut cluster = Cluster::of(&names, 1);
    cluster.reads.cache_bytes = 8_000;
    names.iter().for_each(|name| cluster.start(name));
    cluster.run(10_000);
    assert!(cluster.put("a", key, &"large".repeat(2_000)));
    assert_eq!(replies(&mut cluster, "a", key), (0, 2));
    cluster
}

#[test]
fn a_replica_confirms_a_clock_again_without_its_disk() {
    let key = key("notes", "k");
    let mut cluster = with_confirmed_record(&key);
    cluster.hang_reads(node("b"));
    cluster.hang_reads(node("c"));
    assert_eq!(replies(&mut cluster, "a", &key), (0, 2));
    assert_eq!(cluster.hung_reads(), 0);
}

#[test]
fn a_replica_does_not_confirm_a_clock_that_it_has_replaced() {
    let key = key("notes", "k");
    let mut cluster = with_confirmed_record(&key);
    cluster.cut(&node("a"), &node("b"));
    assert!(cluster.put("b", &key, "second"));
    cluster.mend_links();
    assert_eq!(replies(&mut cluster, "a", &key), (2, 0));
}

#[test]
fn a_replica_reads_a_record_again_after_a_report_of_damage() {
    let key = key("notes", "k");
    let mut cluster = with_confirmed_record(&key);
    cluster.hang_reads(node("b"));
    let place = object_key(cluster.placement.partition_of(&key), &key);
    cluster.step(&node("b"), Event::Damaged(place));
    assert_eq!(replies(&mut cluster, "a", &key), (0, 1));
}
