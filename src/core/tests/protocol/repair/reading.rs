//! Which replicas send their object for a get: only those that differ from the coordinator's own.

use super::cluster::{Cluster, key, node};
use rejoin_core::machine::message::Message;
use rejoin_core::names::Key;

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
