//! A restore travels in repair's batches, and ends as it would with one replica write for each record.

use super::cluster::{Cluster, key, node};
use super::{batch_sizes, first_key_only};
use rejoin_core::causality::dot::{ActorSource, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::limits::EXCHANGE_BATCH_KEYS;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{ClientId, Key};
use rejoin_core::replica::backup_record::BackupRecord;
use rejoin_core::replica::disk_space::DiskSpace;

const ALL: [&str; 3] = ["a", "b", "c"];

fn batch() -> Vec<Key> {
    (0..EXCHANGE_BATCH_KEYS)
        .map(|number| key("notes", &format!("{number:02}")))
        .collect()
}

/// Restores a different value for each entry, and returns the only answer.
fn restore(cluster: &mut Cluster, keys: &[Key]) -> Result<(), RestoreError> {
    let saved = keys.iter().zip(1_000_u64..).map(|(key, life)| {
        let mut object = Object::default();
        object.event(
            ActorSource::new(Incarnation(life)).fresh(),
            Version::value(life.to_string(), 0),
        );
        BackupRecord {
            key: key.clone(),
            object,
            replaced: Vec::new(),
        }
    });
    let event = Event::Restore {
        client: ClientId(1_000),
        saved: saved.collect(),
        timeout_ms: 5_000,
    };
    cluster.step(&node("a"), event);
    cluster.run(6_000);
    assert_eq!(cluster.machine(&node("a")).in_flight(), 0);
    assert_eq!(cluster.restored.len(), 1);
    cluster.restored.remove(0)
}

fn writes(cluster: &Cluster) -> usize {
    cluster
        .sent
        .iter()
        .filter(|(.., message)| matches!(message, Message::Write { .. }))
        .count()
}

#[test]
fn batch_costs_one_message_per_peer() {
    for names in [&ALL[..1], &ALL[..]] {
        let mut cluster = Cluster::of(names, 1);
        assert_eq!(restore(&mut cluster, &batch()), Ok(()));
        assert_eq!(
            batch_sizes(&cluster),
            vec![EXCHANGE_BATCH_KEYS; names.len() - 1]
        );
        let confirmations = cluster.sent.iter().filter(|(.., message)| {
            matches!(
                message,
                Message::Repaired { .. } | Message::WriteReply { .. }
            )
        });
        assert_eq!(confirmations.count(), names.len());
        cluster.check_settled(&batch());
    }
}

#[test]
fn batch_merges_with_stored_values() {
    let keys = batch();
    let mut cluster = Cluster::of(&ALL, 1);
    cluster.put("b", &keys[9], "later");
    assert_eq!(restore(&mut cluster, &keys), Ok(()));
    assert_eq!(cluster.object(&node("c"), &keys[9]).values().count(), 2);
    cluster.check_settled(&keys);
}

#[test]
fn key_that_occurs_twice_in_a_batch_keeps_both_values() {
    let mut keys = batch();
    keys[10] = keys[9].clone();
    let mut cluster = Cluster::of(&ALL, 1);
    assert_eq!(restore(&mut cluster, &keys), Ok(()));
    assert_eq!(cluster.object(&node("c"), &keys[9]).values().count(), 2);
}

#[test]
fn records_of_several_partitions_and_buckets_reach_their_own_owners() {
    for (partitions, keys) in [(8, batch()), (1, super::keys(20))] {
        let mut cluster = Cluster::of(&["a", "b", "c", "d"], partitions);
        assert_eq!(restore(&mut cluster, &keys), Ok(()));
        cluster.check_settled(&keys);
    }
}

#[test]
fn batch_that_is_taken_in_part_is_sent_again_as_writes() {
    let mut cluster = Cluster::of(&ALL, 1);
    cluster.alter = first_key_only;
    assert_eq!(restore(&mut cluster, &batch()), Ok(()));
    assert_eq!(writes(&cluster), 2 * EXCHANGE_BATCH_KEYS);
    cluster.check_settled(&batch());
}

#[test]
fn batch_is_not_confirmed_before_every_owner_has_synced() {
    for name in ALL {
        let mut cluster = Cluster::of(&ALL, 1);
        cluster.hang_syncs(node(name));
        let silent = RestoreError::Silent {
            key: key("notes", "00"),
            missing: vec![node(name)],
        };
        assert_eq!(restore(&mut cluster, &batch()), Err(silent));
    }
}

#[test]
fn full_or_unreachable_owner_fails_a_batch_by_name() {
    let mut full = Cluster::of(&ALL, 1);
    full.step(&node("c"), Event::Room(DiskSpace::Low));
    let mut cut = Cluster::of(&ALL, 1);
    cut.cut(&node("a"), &node("c"));
    for (mut cluster, why) in [
        (full, "its disk is full"),
        (cut, "the node cannot be reached"),
    ] {
        let refused = RestoreError::Refused {
            key: key("notes", "00"),
            node: node("c"),
            why: why.to_owned(),
        };
        assert_eq!(restore(&mut cluster, &batch()), Err(refused));
    }
}
