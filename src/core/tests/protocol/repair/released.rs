//! Reads and listings while owners have released a partition and not everybody knows of it (Dynamo 4.9).
//!
//! Invariant: whatever is down in a test is one node less than the bucket's quorum can do without.

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::names::{BucketName, Key, NodeId};

const OLD: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const ALL: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

/// What is asked about each key.
#[derive(Clone, Copy)]
enum Question {
    Get,
    List,
}

/// A cluster of six that six have joined: all is copied, all but one has released, and nothing has switched.
struct Released {
    cluster: Cluster,
    keys: Vec<Key>,
    n: u8,
}

fn table(n: u8, quorum: u8) -> BucketTable {
    let properties = Properties {
        n,
        r: quorum,
        w: quorum,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    BucketTable::from([(BucketName::new("notes").expect("a good name"), properties)])
}

impl Released {
    fn new(n: u8, quorum: u8) -> Self {
        let mut cluster = Cluster::of(&OLD, 16);
        cluster.rule(table(n, quorum));
        let keys: Vec<Key> = (0..200).map(|at| key("notes", &format!("k{at}"))).collect();
        for key in &keys {
            let via = cluster.primaries(key)[0].clone();
            assert!(cluster.put(via.as_str(), key, "milk"));
        }
        cluster.run(10_000);
        for name in &ALL[OLD.len()..] {
            cluster.start(name);
        }
        cluster.is_mute = true;
        cluster.change(&ALL, &[]);
        cluster.run(60_000);
        cluster.spread(); // All is copied.
        cluster.run(60_000); // All is released, and nobody has heard.
        Self { cluster, keys, n }
    }

    /// Asks about each key of which at most `down_max` owners stay owners, while those are down and one mover is late.
    /// How many were asked about, and which of them were not found.
    fn ask(&mut self, question: Question, down_max: usize) -> (usize, Vec<String>) {
        let cluster = &mut self.cluster;
        let (mut tried, mut missing) = (0, Vec::new());
        for key in &self.keys {
            let partition = cluster.placement.partition_of(key);
            let before = cluster.placement.primaries(partition, self.n);
            let goal = cluster.placement.goal(partition, self.n);
            let stay: Vec<NodeId> = (before.iter().filter(|id| goal.contains(id)))
                .cloned()
                .collect();
            let movers = cluster.placement.movers(partition).iter();
            let late = movers.filter(|id| !before.contains(id)).min().cloned();
            let Some(late) = late.filter(|_| stay.len() <= down_max) else {
                continue;
            };
            tried += 1;
            cluster.spread_without_releases_of(&late);
            assert!(!cluster.placement.is_switched(partition));
            let reader = (ALL.iter().map(|name| node(name)))
                .find(|id| *id != late && !before.contains(id) && !goal.contains(id))
                .expect("somebody has nothing to do with it");
            let down: Vec<_> = stay
                .iter()
                .map(|id| (id.clone(), cluster.stop(id).expect("it is up")))
                .collect();
            if !is_found(cluster, question, &reader, key) {
                missing.push(format!(
                    "{key}: {before:?} -> {goal:?}, {late} is late, asked at {reader}"
                ));
            }
            for (id, machine) in down {
                cluster.resume(id, machine);
            }
        }
        (tried, missing)
    }
}

fn is_found(cluster: &mut Cluster, question: Question, reader: &NodeId, key: &Key) -> bool {
    match question {
        Question::Get => {
            cluster.got = None;
            cluster.get(reader.as_str(), key);
            cluster.run(3_000);
            matches!(&cluster.got, Some(Ok(reply)) if reply.versions.len() == 1)
        }
        Question::List => {
            cluster.list_one(reader.as_str(), key);
            cluster.run(3_000);
            cluster.listed == Some(1)
        }
    }
}

fn all_are_found((tried, missing): (usize, Vec<String>)) {
    assert!(tried > 0, "nothing was tried");
    assert_eq!(missing, Vec::<String>::new(), "of {tried}");
}

#[test]
fn one_copy_is_found_while_a_mover_is_late_to_release() {
    all_are_found(Released::new(1, 1).ask(Question::Get, 0));
}

#[test]
fn three_copies_are_found_while_a_mover_is_late_to_release_and_the_owner_that_stays_is_down() {
    all_are_found(Released::new(3, 2).ask(Question::Get, 1));
}

#[test]
fn a_listing_names_a_key_of_one_copy_while_a_mover_is_late_to_release() {
    all_are_found(Released::new(1, 1).ask(Question::List, 0));
}

#[test]
fn a_listing_names_a_key_of_three_copies_while_a_mover_is_late_and_the_owner_that_stays_is_down() {
    all_are_found(Released::new(3, 2).ask(Question::List, 1));
}

/// Who has given a partition away still answers where its heir cannot.
#[test]
fn who_has_released_is_believed_where_its_heir_is_down() {
    let mut released = Released::new(1, 1);
    let cluster = &mut released.cluster;
    let mut tried = 0;
    for key in &released.keys {
        let partition = cluster.placement.partition_of(key);
        let (before, goal) = (
            cluster.placement.primaries(partition, 1),
            cluster.placement.goal(partition, 1),
        );
        let movers = cluster.placement.movers(partition).iter();
        let late = movers
            .filter(|id| !before.contains(id) && !goal.contains(id))
            .min()
            .cloned();
        let Some(late) = late.filter(|_| before != goal) else {
            continue;
        };
        tried += 1;
        cluster.spread_without_releases_of(&late);
        let heir = cluster.stop(&goal[0]).expect("it is up");
        let mut readers = ALL.iter().map(|name| node(name));
        let reader = readers.find(|id| *id != late && !before.contains(id) && !goal.contains(id));
        let reader = reader.expect("somebody has nothing to do with it");
        assert!(is_found(cluster, Question::Get, &reader, key), "{key}");
        cluster.resume(goal[0].clone(), heir);
    }
    assert!(tried > 0, "nothing was tried");
}

/// A key that never was is not found, rather than an error, though its owners have given it away.
#[test]
fn a_key_that_never_was_is_not_found_while_a_mover_is_late_to_release() {
    let mut released = Released::new(1, 1);
    let cluster = &mut released.cluster;
    let mut tried = 0;
    for number in 0..100 {
        let key = key("notes", &format!("never-{number}"));
        let partition = cluster.placement.partition_of(&key);
        let before = cluster.placement.primaries(partition, 1);
        let movers = cluster.placement.movers(partition).iter();
        let Some(late) = movers.filter(|id| !before.contains(id)).min().cloned() else {
            continue;
        };
        tried += 1;
        cluster.spread_without_releases_of(&late);
        let reader = ALL
            .iter()
            .map(|name| node(name))
            .find(|id| !before.contains(id));
        cluster.got = None;
        cluster.get(reader.expect("somebody else").as_str(), &key);
        cluster.run(3_000);
        assert!(
            matches!(&cluster.got, Some(Ok(reply)) if reply.versions.is_empty()),
            "{key}: {:?}",
            cluster.got
        );
    }
    assert!(tried > 0, "nothing was tried");
}
