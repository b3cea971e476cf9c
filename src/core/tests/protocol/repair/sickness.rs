//! Cases of invariant 19 that no comparison with dead nodes shows: all nodes sick at once, and hints on a crowded disk.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, Binding};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::GetError;
use rejoin_core::coordinator::request::PutRequest;
use rejoin_core::health::Ailment;
use rejoin_core::limits::disk::{RECOVERED_AFTER_MS, SICK_AFTER_MS};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Digest, Key, NodeId};
use rejoin_core::repair::inquiry::{TreeAnswer, TreeQuery};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk_space::{DiskReport, DiskSpace};
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::Sickness;

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn cluster(names: &[&str]) -> Cluster {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(names, 4, settings);
    cluster.edit("notes", |bucket| (bucket.r, bucket.w) = (2, 2));
    cluster
}

fn tell_all(cluster: &mut Cluster, event: Event) {
    for id in cluster.ids() {
        cluster.step(&id, event.clone());
    }
    cluster.run(1_000);
}

fn disk(spare_bytes: Option<u64>, sync_ms: u64) -> Event {
    Event::Disk(DiskReport {
        spare_bytes,
        sync_ms,
    })
}

fn hints(cluster: &Cluster) -> u64 {
    cluster
        .machines()
        .map(|machine| machine.activity().hints_pending)
        .sum()
}

fn begin_put(cluster: &mut Cluster, via: &NodeId, key: &Key, adjust: fn(&mut PutRequest)) {
    let mut request = Box::new(PutRequest::new(
        key.clone(),
        Default::default(),
        Version::value("milk", 0),
    ));
    adjust(&mut request);
    cluster.step(
        via,
        Event::Put {
            client: ClientId(1),
            request,
            timeout_ms: 5_000,
        },
    );
}

#[test]
fn cluster_that_is_full_everywhere_still_lists_its_keys_and_confirms_absence() {
    for count in [1, 3, 5] {
        let mut cluster = Cluster::of(&NODES[..count], 4);
        let there = key("notes", "there");
        assert!(cluster.put("a", &there, "value"));
        tell_all(&mut cluster, Event::Room(DiskSpace::Exhausted));
        cluster.list_one("a", &there);
        cluster.get("a", &key("notes", "absent"));
        assert_eq!(cluster.listed, Some(1), "{count}");
        assert!(cluster.got.unwrap().unwrap().versions.is_empty(), "{count}");
    }
}

#[test]
fn full_owners_confirm_nothing_while_the_nodes_with_their_hints_are_down() {
    let mut cluster = cluster(&NODES);
    let key = key("notes", "cart");
    let primaries = cluster.primaries(&key);
    for id in &primaries {
        cluster.step(id, Event::Room(DiskSpace::Low));
    }
    let via = primaries[0].as_str();
    assert!(cluster.put(via, &key, "value"));
    cluster.list_one(via, &key);
    assert_eq!(cluster.listed.take(), Some(1));
    let silent = cluster
        .ids()
        .into_iter()
        .filter(|id| !primaries.contains(id));
    cluster.silence_only(silent);
    cluster.get(via, &key);
    cluster.run(5_000);
    assert_eq!(cluster.got, Some(Err(GetError::NoWholeReplica)));
}

#[test]
fn heirs_of_full_owners_do_not_deny_the_keys_that_are_still_hints() {
    let mut cluster = cluster(&NODES);
    let key = key("notes", "cart");
    let primaries = cluster.primaries(&key);
    for id in &primaries {
        cluster.step(id, Event::Room(DiskSpace::Low));
    }
    assert!(cluster.put("a", &key, "value"));
    cluster.run(60_000);
    let mut staying = NODES.to_vec();
    staying.retain(|name| !primaries[1..].contains(&node(name)));
    cluster.change(&staying, &[]);
    cluster.run_until(|cluster| cluster.placement.is_settled());
    for via in staying {
        cluster.get(via, &key);
        assert_eq!(
            cluster.got.take().unwrap().unwrap().versions.len(),
            1,
            "{via}"
        );
        cluster.list_one(via, &key);
        assert_eq!(cluster.listed, Some(1), "{via}");
    }
}

#[test]
fn full_owner_does_not_list_a_key_whose_delete_it_has_missed() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let key = key("notes", "gone");
    assert!(cluster.put("a", &key, "value"));
    cluster.step(&node("a"), Event::Room(DiskSpace::Exhausted));
    cluster.delete("b", &key);
    cluster.list_one("a", &key);
    assert_eq!(cluster.listed, Some(0));
}

#[test]
fn key_keeps_one_coordinator_when_all_disks_are_slow() {
    let mut cluster = cluster(&["a", "b", "c"]);
    for id in cluster.ids() {
        cluster.hang_reads(id);
    }
    cluster.get("a", &key("notes", "other"));
    cluster.run(SICK_AFTER_MS + 1_500);
    for id in cluster.ids() {
        assert!(cluster.machine(&id).health().has(Ailment::FailingReads));
        begin_put(&mut cluster, &id, &key("notes", "lock"), |request| {
            request.terms.condition = Some(WriteCondition::IfAbsent)
        });
    }
    cluster.run(100);
    cluster.finish_hung_reads();
    assert_eq!(
        (cluster.acknowledged, cluster.refused.len()),
        (1, 2),
        "{:?}",
        cluster.refused
    );
}

#[test]
fn key_returns_to_a_recovered_primary_only_after_the_deadlines_of_the_writes_that_left() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let key = key("notes", "lock");
    let primaries = cluster.primaries(&key);
    let coordinator = |cluster: &mut Cluster, adjust: fn(&mut PutRequest)| {
        cluster.sent.clear();
        begin_put(cluster, &primaries[2], &key, adjust);
        cluster.run(2_500);
        let mut sent = cluster.sent.iter();
        let (from, ..) = sent.find(|(.., message)| {
            matches!(
                message,
                Message::Write {
                    is_from_hint: false,
                    ..
                }
            )
        })?;
        primaries.iter().position(|node| node == from)
    };
    let ordered = |request: &mut PutRequest| request.terms.request_id = "once".into();
    cluster.hang_reads(primaries[0].clone());
    assert_eq!(coordinator(&mut cluster, ordered), Some(1));
    cluster.finish_hung_reads();
    for _ in 0..4 {
        assert_eq!(coordinator(&mut cluster, ordered), Some(1));
    }
    assert!(cluster.machine(&primaries[0]).health().is_sound());
    let strict = |request: &mut PutRequest| {
        request.terms.request_id = "twice".into();
        request.options.require_first_primary = true;
    };
    assert_eq!(coordinator(&mut cluster, strict), None);
    assert_eq!(coordinator(&mut cluster, strict), Some(0));
}

#[test]
fn slow_syncs_do_not_flap_and_end_on_an_idle_disk() {
    let mut cluster = cluster(&["a"]);
    let is_sick = |cluster: &Cluster| cluster.machine(&node("a")).health().has(Ailment::SlowSyncs);
    for sync_ms in [3_000, 5, 5, 3_000, 5, 3_000] {
        tell_all(&mut cluster, disk(None, sync_ms));
        assert!(is_sick(&cluster));
    }
    cluster.run(RECOVERED_AFTER_MS);
    tell_all(&mut cluster, disk(Some(1), 3_000));
    assert!(!is_sick(&cluster));
}

#[test]
fn coordinator_with_late_syncs_asks_the_others_for_the_durable_copy() {
    for (sync_ms, durable) in [(5, 0), (1_000, 2)] {
        let mut cluster = cluster(&["a", "b", "c"]);
        cluster.step(&node("a"), disk(None, sync_ms));
        begin_put(&mut cluster, &node("a"), &key("notes", "cart"), |request| {
            request.options.dw = Some(1)
        });
        cluster.deliver();
        let asked = cluster.sent.iter().filter(|(.., message)| {
            matches!(
                message,
                Message::Write {
                    ack: Ack::Durable,
                    ..
                }
            )
        });
        assert_eq!(asked.count(), durable);
    }
}

#[test]
fn missed_writes_give_way_on_a_crowded_disk_and_anti_entropy_makes_up_for_them() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let keys = Vec::from_iter((0..200).map(|number| key("notes", &number.to_string())));
    cluster.silence(node("c"));
    tell_all(&mut cluster, disk(Some(400_000), 0));
    for key in &keys {
        cluster.put("a", key, &"v".repeat(1_000));
        cluster.run(100);
    }
    assert!((40..=50).contains(&hints(&cluster)), "{}", hints(&cluster));
    tell_all(&mut cluster, disk(Some(0), 0));
    cluster.run(10_000);
    assert_eq!(hints(&cluster), 0);
    cluster.end_silence();
    cluster.run(5_000);
    tell_all(&mut cluster, Event::ExchangeNow);
    cluster.run(30_000);
    cluster.check_settled(&keys);
}

#[test]
fn crowded_fallback_keeps_its_hints_and_gets_only_those_that_a_quorum_needs() {
    let mut cluster = cluster(&NODES[..4]);
    let primaries = cluster.primaries(&key("notes", "0"));
    let all = (0..200).map(|number| key("notes", &number.to_string()));
    let keys = Vec::from_iter(all.filter(|key| cluster.primaries(key) == primaries));
    let fallback = cluster
        .ids()
        .into_iter()
        .find(|id| !primaries.contains(id))
        .unwrap();
    cluster.silence(primaries[2].clone());
    cluster.step(&fallback, disk(Some(0), 0));
    let mut put = |keys: &[Key], w| {
        cluster.w = Some(w);
        for key in keys {
            cluster.put(primaries[0].as_str(), key, "value");
            cluster.run(3_000);
        }
        assert_eq!(cluster.refused, []);
        cluster.machine(&fallback).activity().hints_pending
    };
    assert_eq!(put(&keys[..3], 3), 3);
    assert_eq!(put(&keys[3..10], 2), 3);
    assert_eq!(put(&keys[10..12], 3), 5);
}

/// Whoever compares with the node, or is refilled from it, waits for as long as the number grows.
#[test]
fn hints_do_not_pass_for_progress_on_a_tree_that_cannot_be_read() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let key = key("notes", "cart");
    assert!(cluster.put("a", &key, "milk"));
    let mut sent = cluster.sent.iter().map(|(.., message)| message.clone());
    let mut hint = sent
        .find(|it| matches!(it, Message::Write { .. }))
        .expect("a write");
    let request_id = hint.request_id();
    if let Message::Write { is_from_hint, .. } = &mut hint {
        *is_from_hint = true;
    }
    let question = Message::Repair {
        request_id,
        partition: cluster.placement.partition_of(&key),
        n: cluster.copies(&key),
        ask: Box::new(TreeQuery::Root),
    };
    cluster.start_ignorant("b");
    cluster.afflict(cluster.sim.index(&node("b")), Sickness::FailingReads);
    cluster.tell_buckets("b");
    cluster.sent.clear();
    for message in [question.clone(), hint, question] {
        let from = node("a");
        cluster.step(&node("b"), Event::Message { from, message });
        cluster.run(10);
    }
    let answers = cluster
        .sent
        .iter()
        .filter_map(|(.., message)| match message {
            Message::Repaired { answer, .. } => Some(&**answer),
            _ => None,
        });
    let no_progress = &TreeAnswer::Building { records: 0 };
    assert_eq!(Vec::from_iter(answers), [no_progress; 2]);
}

#[test]
fn primary_that_lacks_the_validator_passes_writes_on_unless_all_do() {
    const VALIDATOR: Digest = Digest([7; 32]);
    let ordered: fn(&mut PutRequest) = |request| request.terms.request_id = "1".into();
    for (lacking, coordinator) in [(1, 1), (2, 2), (3, 0)] {
        for (via, adjust) in [(0, ordered), (2, ordered), (0, |_| {})] {
            let mut cluster = cluster(&NODES[..3]);
            cluster.edit("notes", |bucket| {
                bucket.validator = Some(Binding::new(VALIDATOR));
            });
            let key = key("notes", "cart");
            let primaries = cluster.primaries(&key);
            for (index, id) in primaries.iter().enumerate() {
                let ready = (index >= lacking).then_some(VALIDATOR);
                cluster.step(id, Event::PluginsReady(ready.into_iter().collect()));
            }
            begin_put(&mut cluster, &primaries[via], &key, adjust);
            cluster.run(100);
            if lacking == 3 {
                cluster.run(4_000);
                assert!(cluster.asked.is_empty() && cluster.refused.is_empty());
                cluster.step(&primaries[0], Event::PluginsReady([VALIDATOR].into()));
                cluster.run(100);
            }
            let asked = Vec::from_iter(cluster.asked.iter().map(|(node, ..)| node));
            let mut request = PutRequest::new(key, Default::default(), Version::tombstone(0));
            adjust(&mut request);
            if request.asks_for_order() || lacking == 3 {
                assert_eq!(asked, [&primaries[coordinator]], "{lacking} via {via}");
            } else {
                assert!(matches!(asked[..], [only] if primaries[lacking..].contains(only)));
            }
        }
    }
}
