//! Keys with siblings: they are counted, only a put merges them, and who asks the guests (Dynamo 4.4).

use super::cluster::{Cluster, key, node};
use bytes::Bytes;
use rejoin_core::bucket::{Ack, Binding, BucketTable, Policy, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::CONFLICTS_KNOWN_MAX;
use rejoin_core::machine::event::Event;
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement, Resolution};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::repair::settings::RepairSettings;
use std::collections::BTreeSet;

const RESOLVER: Digest = Digest([1; 32]);
const VALIDATOR: Digest = Digest([2; 32]);

fn settings() -> RepairSettings {
    RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: 0,
        tombstone_horizon_ms: 30_000,
        hints_max: 0,
        ..RepairSettings::default()
    }
}

/// The bucket `notes`, with what a test changes of it.
fn buckets(change: impl Fn(&mut Properties)) -> BucketTable {
    let mut properties = Properties {
        n: 3,
        r: 1,
        w: 1,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    change(&mut properties);
    let name = BucketName::new("notes").expect("a good name");
    BucketTable::from([(name, properties)])
}

fn merging(properties: &mut Properties) {
    properties.policy = Policy::Resolver(Binding::new(RESOLVER));
    properties.merge_on_put = true;
}

fn words(bytes: &Bytes) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(bytes).into_owned();
    text.split(',').map(str::to_owned).collect()
}

/// Lawful: the union of comma-separated words. As a validator it accepts everything.
fn union(question: &Question) -> Answer {
    match &question.ask {
        Ask::Resolve(siblings) => {
            let values = siblings.iter().filter_map(Version::bytes);
            let all: BTreeSet<String> = values.flat_map(words).collect();
            let all: Vec<String> = all.into_iter().collect();
            Answer::Resolved {
                resolution: Resolution::Merged(Bytes::from(all.join(","))),
                fuel: 1,
            }
        }
        Ask::Validate(_) | Ask::Review(_) => Answer::Judged {
            judgement: Judgement::Accepted,
            fuel: 1,
        },
        Ask::Apply { .. }
        | Ask::View(_)
        | Ask::Query { .. }
        | Ask::Parse(_)
        | Ask::Fit(_)
        | Ask::Finish(_)
        | Ask::Upgrade { .. } => {
            panic!("the bucket has no type")
        }
    }
}

fn keys(count: usize) -> Vec<Key> {
    let name = |number: usize| key("notes", &format!("key-{number}"));
    (0..count).map(name).collect()
}

/// Two values under each key, on every replica, and a bucket that does not merge yet.
fn torn(names: &[&str], keys: &[Key]) -> Cluster {
    let mut cluster = Cluster::with(names, 8, settings());
    cluster.rule(buckets(|_| {}));
    cluster.guest = Some(union);
    for (place, key) in keys.iter().enumerate() {
        let names = [names[place % names.len()], names[(place + 1) % names.len()]];
        for (name, value) in names.iter().zip(["left", "right"]) {
            assert!(cluster.put(name, key, value));
        }
    }
    cluster.run(5_000);
    cluster
}

fn open(cluster: &Cluster) -> u64 {
    let machines = cluster.machines();
    machines
        .map(|machine| machine.activity().conflicts_open)
        .sum()
}

fn values(object: &Object) -> Vec<String> {
    let texts = object.values().filter_map(Version::bytes);
    texts
        .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
        .collect()
}

/// Nothing is written or asked for an hour.
fn check_rest(cluster: &mut Cluster) {
    let before = (cluster.storage_writes(), cluster.asked.len());
    cluster.run(3_600_000);
    let after = (cluster.storage_writes(), cluster.asked.len());
    assert_eq!(before, after, "writes and questions while at rest");
}

#[test]
fn siblings_stay_until_the_next_put_merges_them() {
    let keys = keys(60);
    let mut cluster = torn(&["a", "b", "c", "d"], &keys);
    assert_eq!(open(&cluster), 3 * 60, "every replica knows of each");
    cluster.rule(buckets(merging));
    check_rest(&mut cluster);
    assert_eq!(open(&cluster), 3 * 60);
    for key in &keys {
        assert!(cluster.put("b", key, "more"));
        let first = cluster.primaries(key).remove(0);
        assert_eq!(values(&cluster.object(&first, key)), ["left,more,right"]);
    }
    cluster.run(5_000);
    assert_eq!(open(&cluster), 0);
}

#[test]
fn a_process_that_starts_finds_the_conflicts_that_are_stored() {
    let mut cluster = torn(&["a", "b", "c"], &keys(20));
    cluster.stop(&node("a"));
    assert_eq!(open(&cluster), 2 * 20);
    cluster.start("a");
    cluster.run_until(|cluster| open(cluster) == 3 * 20);
}

#[test]
fn conflicts_that_did_not_fit_are_counted_once_there_is_room() {
    let keys = keys(CONFLICTS_KNOWN_MAX + 10);
    let mut cluster = Cluster::with(&["a"], 8, settings());
    cluster.rule(buckets(|properties| properties.n = 1));
    for key in &keys {
        assert!(cluster.put("a", key, "left") && cluster.put("a", key, "right"));
    }
    assert_eq!(open(&cluster), CONFLICTS_KNOWN_MAX as u64);
    let (resolved, left) = keys.split_at(CONFLICTS_KNOWN_MAX / 2 + 1);
    for key in resolved {
        cluster.put_over("a", key, "one");
    }
    cluster.run_until(|cluster| open(cluster) == left.len() as u64);
}

#[test]
fn sixty_four_blind_writers_of_one_key_leave_as_many_values_as_coordinators() {
    let key = key("notes", "storm");
    let mut cluster = Cluster::with(&["a", "b", "c"], 8, settings());
    cluster.guest = Some(union);
    cluster.rule(buckets(merging));
    let writers = 64;
    let rounds = 20;
    let names = ["a", "b", "c"];
    for round in 0..rounds {
        for writer in 0..writers {
            // All are on their way before any has arrived.
            cluster.begin_put(names[(round + writer) % 3], &key, &format!("w{writer:02}"));
        }
        cluster.deliver();
        for name in names {
            let object = cluster.object(&node(name), &key);
            let siblings = object.values().count();
            assert!(
                siblings <= 3,
                "{siblings} values at {name} in round {round}"
            );
            let bytes: usize = values(&object).iter().map(String::len).sum();
            assert!(bytes <= 3 * 4 * writers, "{bytes} bytes at {name}");
        }
    }
    cluster.run(10_000);
    let all = (writers * rounds) as u64;
    assert_eq!(
        (cluster.replies, cluster.acknowledged),
        (all, all),
        "none was refused"
    );
    let wanted = BTreeSet::from_iter((0..writers).map(|writer| format!("w{writer:02}")));
    for name in names {
        let object = cluster.object(&node(name), &key);
        let left = object.values().filter_map(Version::bytes).flat_map(words);
        assert_eq!(BTreeSet::from_iter(left), wanted);
    }
    check_rest(&mut cluster);
}

#[test]
fn law_10_validators_judge_what_clients_write_and_never_what_is_replicated() {
    let keys = keys(30);
    let hints_max = RepairSettings::default().hints_max;
    let settings = RepairSettings {
        hints_max,
        ..settings()
    };
    let mut cluster = Cluster::with(&["a", "b", "c", "d"], 8, settings);
    cluster.guest = Some(union);
    cluster.rule(buckets(|properties| {
        properties.validator = Some(Binding::new(VALIDATOR));
    }));
    for key in &keys {
        assert!(cluster.put("a", key, "first"));
    }
    // Hints, and their delivery.
    cluster.isolate("c");
    for key in &keys {
        assert!(cluster.put("a", key, "second"));
        cluster.run(1_500);
    }
    cluster.mend_links();
    cluster.run(60_000);
    // Anti-entropy, onto a disk that was lost.
    cluster.wipe("b");
    cluster.start("b");
    for id in cluster.ids() {
        cluster.step(&id, Event::ExchangeNow);
    }
    cluster.run(60_000);
    // Handoff.
    cluster.change(&["a", "b", "c"], &[]);
    cluster.run(120_000);
    cluster.spread();
    cluster.run(120_000);
    cluster.check_settled(&keys);
    let judged = cluster.asked.iter();
    let judged = judged.filter(|(_, _, question)| matches!(question.ask, Ask::Validate(_)));
    assert_eq!(
        judged.count(),
        2 * keys.len(),
        "one question for each client's write"
    );
}
