//! A shard goes on while its disk reads. The cluster itself checks in every test that no step waits for the disk.

use super::cluster::{Cluster, key, node};
use super::keys;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::limits::disk::SICK_AFTER_MS;
use rejoin_core::limits::reads::{DISK_WAIT_MS, PUT_DISK_WAIT_MS};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::names::{ClientId, Key};
use rejoin_core::replica::layout::object_key;

fn with_cache(names: &[&str], cache_bytes: usize) -> Cluster {
    let mut cluster = Cluster::of(names, 4);
    cluster.reads.cache_bytes = cache_bytes;
    names.iter().for_each(|name| cluster.start(name));
    cluster.run(100);
    cluster
}

fn values_at(cluster: &mut Cluster, name: &str, key: &Key) -> Vec<Vec<u8>> {
    let (record, _) = cluster
        .machine_mut(&node(name))
        .inspect(key)
        .expect("a good disk");
    record
        .object
        .values()
        .map(|version| version.bytes().expect("a value").to_vec())
        .collect()
}

#[test]
fn misses_are_read_side_by_side_within_a_bound_and_a_cached_key_does_not_wait_for_them() {
    let mut cluster = with_cache(&["a"], 1 << 20);
    let hot = key("notes", "hot");
    assert!(cluster.put("a", &hot, "first"));
    cluster.hang_reads(node("a"));
    for key in keys(100) {
        assert!(!cluster.put("a", &key, "cold"));
    }
    assert_eq!(cluster.hung_reads(), cluster.reads.jobs_max - 1);
    assert!(cluster.put("a", &hot, "second"));
    cluster.finish_hung_reads();
    assert_eq!(cluster.acknowledged, 102);
}

#[test]
fn puts_of_one_key_share_a_read_and_keep_their_order() {
    let mut cluster = with_cache(&["a"], 0);
    let key = key("notes", "cold");
    cluster.hang_reads(node("a"));
    for value in ["1", "2", "3"] {
        cluster.put("a", &key, value);
    }
    assert_eq!(cluster.hung_reads(), 1);
    cluster.finish_hung_reads();
    let (record, _) = cluster.machine_mut(&node("a")).inspect(&key).unwrap();
    let counters = Vec::from_iter(
        record
            .object
            .versions()
            .map(|(dot, _)| dot.counter.to_string().into_bytes()),
    );
    assert_eq!(counters.len(), 3);
    assert_eq!(values_at(&mut cluster, "a", &key), counters);
}

#[test]
fn another_primary_takes_a_put_from_a_node_whose_disk_does_not_answer() {
    let mut cluster = with_cache(&["a", "b", "c"], 0);
    let key = key("notes", "cold");
    cluster.hang_reads(node("a"));
    assert!(!cluster.put("a", &key, "milk"));
    cluster.run(PUT_DISK_WAIT_MS);
    assert_eq!(cluster.acknowledged, 1);

    cluster.run(DISK_WAIT_MS);
    let is_refusal = |(from, _, message): &(_, _, Message)| {
        *from == node("a")
            && matches!(
                message,
                Message::WriteReply {
                    outcome: Err(ReplicaFailure::Storage(_)),
                    ..
                }
            )
    };
    assert!(cluster.sent.iter().any(is_refusal));
    cluster.finish_hung_reads();
    assert!(
        values_at(&mut cluster, "a", &key).is_empty(),
        "a refused write is not stored later"
    );
    assert_eq!(values_at(&mut cluster, "b", &key), [b"milk"]);
}

#[test]
fn an_ordered_write_leaves_its_first_primary_only_once_that_disk_counts_as_failed() {
    for via in ["a", "b", "c"] {
        let mut cluster = with_cache(&["a", "b", "c"], 0);
        let key = key("notes", "cold");
        cluster.hang_reads(cluster.primaries(&key)[0].clone());
        let mut request = Box::new(PutRequest::new(
            key,
            Default::default(),
            Version::value("milk", 0),
        ));
        request.terms.request_id = "order-1".into();
        let put = Event::Put {
            client: ClientId(1),
            request,
            timeout_ms: 9_000,
        };
        cluster.step(&node(via), put);
        for (ms, acknowledged) in [(SICK_AFTER_MS - 1, 0), (500, 1)] {
            cluster.run(ms);
            assert_eq!(cluster.acknowledged, acknowledged, "{via}");
        }
    }
}

#[test]
fn a_put_that_has_nobody_else_is_refused_at_its_deadline_and_never_stored() {
    let mut cluster = with_cache(&["a"], 0);
    cluster.hang_reads(node("a"));
    cluster.put("a", &key("notes", "cold"), "milk");
    cluster.run(10_000);
    assert!(cluster.refused[0].to_string().contains("the disk of a"));
    cluster.finish_hung_reads();
    assert_eq!(
        (cluster.stored("a"), cluster.machine(&node("a")).in_flight()),
        (0, 0)
    );
}

#[test]
fn a_get_asks_the_others_if_its_own_disk_does_not_answer() {
    let mut cluster = with_cache(&["a", "b", "c"], 0);
    let key = key("notes", "cold");
    cluster.put("a", &key, "milk");
    cluster.run(2_000);
    cluster.hang_reads(node("a"));
    cluster.get("a", &key);
    cluster.run(50);
    assert_eq!(cluster.got.take().unwrap().unwrap().versions.len(), 1);
}

#[test]
fn repair_does_not_evict_the_keys_that_clients_use() {
    let mut cluster = with_cache(&["a", "b", "c"], 64 * 1024);
    let hot = key("notes", "hot");
    cluster.put("a", &hot, "first");
    cluster.silence(node("a"));
    for key in keys(2_000) {
        cluster.put("b", &key, "cold");
    }
    cluster.run(20_000);
    cluster.end_silence();
    cluster.step(&node("a"), Event::ExchangeNow);
    cluster.run(20_000);
    assert!(cluster.stored("a") > 1_600);
    cluster.hang_reads(node("a"));
    assert!(cluster.put("a", &hot, "second"));
}

#[test]
fn the_cache_does_not_hide_a_damaged_record() {
    let mut cluster = with_cache(&["a"], 1 << 20);
    let key = key("notes", "hot");
    cluster.put("a", &key, "first");
    cluster.step(
        &node("a"),
        Event::Damaged(object_key(cluster.placement.partition_of(&key), &key)),
    );
    cluster.hang_reads(node("a"));
    assert!(!cluster.put("a", &key, "second"));
}
