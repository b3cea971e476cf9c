//! What removal costs, which keys a proof covers, and expired values while a member is away (laws 9, 18).

use super::cluster::{Cluster, key, node};
use rejoin_core::bucket::DataType;
use rejoin_core::bucket::{Ack, BucketKind, Policy};
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Ttl;
use rejoin_core::limits::{CLOCK_SKEW_MS_MAX, WALK_RETRY_MS};
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{Key, NodeId, RequestId};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::candidates::{Removable, RemovalCandidate};
use rejoin_core::replica::storage::{Batch, Storage as _};
use rejoin_core::ring::partition::PartitionId;

pub const HORIZON_MS: u64 = 30_000;
const OVERDUE_MS: u64 = CLOCK_SKEW_MS_MAX + 3 * HORIZON_MS;

pub fn cluster(names: &[&str]) -> Cluster {
    let settings = RepairSettings {
        anti_entropy_interval_ms: 0,
        reap_interval_ms: 0,
        tombstone_horizon_ms: HORIZON_MS,
        ..RepairSettings::default()
    };
    let mut cluster = Cluster::with(names, 1, settings);
    cluster.run(1_000);
    cluster
}

fn numbered(prefix: &str, count: usize) -> Vec<Key> {
    (0..count)
        .map(|number| key("notes", &format!("{prefix}{number}")))
        .collect()
}

/// What is left of one writer's versions, each of which replaces the last.
pub fn history(versions: &[Version]) -> Object {
    let mut object = Object::default();
    for version in versions {
        object.discard(&object.context());
        object.event(
            Actor {
                incarnation: Incarnation(99),
                epoch: 1,
            },
            version.clone(),
        );
    }
    object
}

pub fn live() -> Object {
    history(&[Version::value("milk", 0)])
}

pub fn deleted() -> Object {
    history(&[Version::value("milk", 0), Version::tombstone(0)])
}

pub fn write(
    cluster: &mut Cluster,
    to: &NodeId,
    hint_for: Option<NodeId>,
    key: &Key,
    object: &Object,
) {
    let message = Message::Write {
        request_id: RequestId { life: 0, count: 1 },
        key: key.clone(),
        object: object.clone(),
        replaced: Vec::new(),
        ack: Ack::Buffered,
        hint_for,
        placement_version: u64::MAX,
        is_new: false,
        passes_on: false,
        is_from_hint: false,
        offer: None,
    };
    cluster.step(
        to,
        Event::Message {
            from: to.clone(),
            message,
        },
    );
}

pub fn store(cluster: &mut Cluster, keys: &[Key], object: &Object) {
    for key in keys {
        for owner in cluster.primaries(key) {
            write(cluster, &owner, None, key, object);
        }
    }
}

fn open(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.step(&id, Event::ReapNow);
    }
    cluster.run(1_000);
}

fn prove(cluster: &mut Cluster) {
    open(cluster);
    cluster.run(HORIZON_MS + 1_000);
}

pub fn outsider(cluster: &Cluster, key: &Key) -> NodeId {
    cluster
        .ids()
        .into_iter()
        .find(|id| !cluster.primaries(key).contains(id))
        .expect("more nodes than copies")
}

fn kept(cluster: &Cluster, keys: &[Key]) -> Vec<Key> {
    keys.iter()
        .filter(|key| cluster.primaries(key).iter().any(|id| cluster.has(id, key)))
        .cloned()
        .collect()
}

#[test]
fn one_proof_removes_twenty_thousand_keys_with_two_questions_to_other_members() {
    let mut cluster = cluster(&["a", "b", "c", "d"]);
    let keys = numbered("k", 20_000);
    store(&mut cluster, &keys, &deleted());
    let collector = cluster.primaries(&keys[0]).remove(0);
    let outsider = outsider(&cluster, &keys[0]);
    cluster.step(&collector, Event::ReapNow);
    cluster.run(HORIZON_MS + 2_000);
    assert_eq!(
        ["a", "b", "c", "d"].map(|name| cluster.stored(name)),
        [0; 4]
    );
    assert_eq!(
        cluster
            .sent
            .iter()
            .filter(|(_, to, _)| *to == outsider)
            .count(),
        2
    );
    assert_eq!(cluster.disk(&outsider).borrow().records_read.get(), 0);
}

#[test]
fn live_records_are_not_read_and_the_gauges_show_the_dead_ones() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let lasting = Version {
        expires_at_ms: Some(u64::MAX),
        ..Version::value("milk", 0)
    };
    store(&mut cluster, &numbered("live", 500), &live());
    store(
        &mut cluster,
        &numbered("lasting", 500),
        &history(&[lasting]),
    );
    store(&mut cluster, &numbered("dead", 10), &deleted());
    cluster
        .disks()
        .for_each(|disk| disk.borrow().records_read.set(0));
    open(&mut cluster);
    let gauges = |cluster: &Cluster| {
        Vec::from_iter(
            cluster
                .machines()
                .map(|machine| machine.activity())
                .map(|it| (it.dead_keys, it.dead_key_age_ms >= 2_000)),
        )
    };
    assert_eq!(gauges(&cluster), [(10, true); 3]);
    cluster.run(HORIZON_MS + 1_000);
    assert_eq!(gauges(&cluster), [(0, false); 3]);
    assert!(
        cluster
            .disks()
            .all(|disk| disk.borrow().records_read.get() <= 31)
    );
}

#[test]
fn tombstone_that_reaches_an_owner_after_the_first_round_waits_for_the_next_proof() {
    for late in 0..3 {
        let mut cluster = cluster(&["a", "b", "c"]);
        let keys = numbered("k", 2);
        store(&mut cluster, &keys, &live());
        store(&mut cluster, &keys[1..], &deleted());
        let mut owners = cluster.primaries(&keys[0]);
        let late = owners.remove(late);
        owners
            .iter()
            .for_each(|owner| write(&mut cluster, owner, None, &keys[0], &deleted()));
        open(&mut cluster);
        write(&mut cluster, &late, None, &keys[0], &deleted());
        cluster.run(HORIZON_MS + 1_000);
        assert_eq!(kept(&cluster, &keys), keys[..1]);
        prove(&mut cluster);
        assert_eq!(kept(&cluster, &keys), []);
    }
}

#[test]
fn hint_or_stray_copy_that_is_gone_by_the_second_round_keeps_its_key_and_no_other() {
    for (is_hint, is_early) in [(true, true), (true, false), (false, false)] {
        let mut cluster = cluster(&["a", "b", "c", "d"]);
        let keys = numbered("k", 5);
        store(&mut cluster, &keys, &deleted());
        let outsider = outsider(&cluster, &keys[0]);
        let home = cluster.primaries(&keys[0]).pop().filter(|_| is_hint);
        if !is_early {
            open(&mut cluster);
        }
        write(&mut cluster, &outsider, home, &keys[0], &live());
        assert_eq!(cluster.stored(outsider.as_str()), 1);
        if is_early {
            open(&mut cluster);
        }
        cluster.run(HORIZON_MS / 2);
        assert_eq!(cluster.stored(outsider.as_str()), 0);
        cluster.run(HORIZON_MS);
        assert_eq!(kept(&cluster, &keys), keys[..1]);
    }
}

#[test]
fn restart_of_a_member_without_a_copy_or_a_new_change_voids_the_proof() {
    for restarts in [true, false] {
        let names = ["a", "b", "c", "d"];
        let mut cluster = cluster(&names);
        let keys = numbered("k", 1);
        store(&mut cluster, &keys, &deleted());
        open(&mut cluster);
        if restarts {
            cluster.start(outsider(&cluster, &keys[0]).as_str());
        } else {
            cluster.change(&names, &[]);
        }
        cluster.run(3 * HORIZON_MS);
        assert_eq!(kept(&cluster, &keys), keys);
        prove(&mut cluster);
        assert_eq!(kept(&cluster, &keys), []);
    }
}

#[test]
fn few_proofs_ask_at_a_time() {
    let mut cluster = Cluster::of(&["a", "b", "c"], 128);
    store(&mut cluster, &numbered("k", 500), &deleted());
    cluster.silence(node("c"));
    cluster.step(&node("a"), Event::ReapNow);
    cluster.run(1_000);
    let asked = cluster.sent.iter().filter(|(_, to, _)| *to == node("c"));
    assert_eq!(asked.count(), rejoin_core::limits::PROOFS_ACTIVE_MAX);
}

/// A stored index may lack entries, and have outdated ones.
#[test]
fn missing_entries_are_added_and_outdated_ones_remove_nothing() {
    let mut cluster = cluster(&["a", "b", "c"]);
    let keys = numbered("k", 2);
    store(&mut cluster, &keys[..1], &live());
    store(&mut cluster, &keys[1..], &deleted());
    let entry = |key: &Key| {
        RemovalCandidate {
            partition: PartitionId(0),
            key: key.clone(),
            removable: Removable::Deleted(0),
        }
        .place()
    };
    for id in cluster.ids() {
        let mut batch = Batch::default();
        batch.put(entry(&keys[0]), "".into());
        batch.delete(entry(&keys[1]));
        cluster.disk(&id).clone().apply(batch).expect("a good disk");
        // The first walk fails.
        cluster.set_read_only(&id, true);
        cluster.start(id.as_str());
        cluster.run(1_000);
        cluster.set_read_only(&id, false);
    }
    cluster.run(WALK_RETRY_MS);
    open(&mut cluster);
    prove(&mut cluster);
    assert_eq!(kept(&cluster, &keys), keys[..1]);
    assert_eq!(["a", "b", "c"].map(|name| cluster.stored(name)), [1; 3]);
}

#[test]
fn renewed_session_has_one_entry_which_goes_with_its_bucket() {
    let mut cluster = cluster(&["a", "b", "c"]);
    cluster.edit("notes", |bucket| bucket.ttl_ms = Some(60_000));
    for _ in 0..5 {
        cluster.put_over("a", &key("notes", "k"), "milk");
        cluster.run(1_000);
    }
    assert_eq!(cluster.stored("b"), 2);
    cluster.remove_notes(false);
    cluster.tell_buckets("b");
    cluster.run(1_000);
    assert_eq!(cluster.stored("b"), 0);
}

#[test]
fn key_with_a_merge_log_is_left_alone_until_its_retention_ends() {
    let mut cluster = cluster(&["a", "b", "c"]);
    cluster.edit("notes", |bucket| {
        (bucket.policy, bucket.merge_on_put) = (Policy::LastWriteWins, true)
    });
    let keys = numbered("k", 20);
    for key in &keys {
        cluster.put("a", key, "milk");
        cluster.put("a", key, "eggs");
        cluster.delete("a", key);
    }
    prove(&mut cluster);
    cluster
        .disks()
        .for_each(|disk| disk.borrow().records_read.set(0));
    prove(&mut cluster);
    assert!(
        cluster
            .disks()
            .all(|disk| disk.borrow().records_read.get() <= 1)
    );
    assert!(
        cluster
            .machines()
            .all(|machine| machine.reaping().refused == 0)
    );
    assert_eq!(kept(&cluster, &keys), keys);
    cluster.edit("notes", |bucket| bucket.retention.age_ms = 1_000);
    prove(&mut cluster);
    assert_eq!(kept(&cluster, &keys), []);
}

/// Cuts the first owner off from a key that expires in a second, and returns all owners.
fn with_absent_owner(key: &Key) -> (Cluster, Vec<NodeId>) {
    let mut cluster = cluster(&["a", "b", "c"]);
    let owners = cluster.primaries(key);
    cluster.begin_lasting_put(owners[0].as_str(), key, "milk", Ttl::Of(1_000));
    cluster.deliver();
    for other in &owners[1..] {
        cluster.cut(other, &owners[0]);
        for (at, gone) in [(other, &owners[0]), (&owners[0], other)] {
            cluster.step(
                at,
                Event::Peer {
                    node: gone.clone(),
                    is_connected: false,
                },
            );
        }
    }
    (cluster, owners)
}

fn values(cluster: &mut Cluster, owners: &[NodeId], key: &Key) -> Vec<usize> {
    owners
        .iter()
        .map(|owner| cluster.object(owner, key).values().count())
        .collect()
}

fn heal(cluster: &mut Cluster) {
    cluster.mend_links();
    cluster.run(20_000);
    for id in cluster.ids() {
        cluster.step(&id, Event::ExchangeNow);
    }
    cluster.run(10_000);
}

#[test]
fn majority_releases_expired_values_and_their_hints_and_all_goes_when_the_member_is_back() {
    let keys = numbered("k", 301);
    let (mut cluster, owners) = with_absent_owner(&keys[0]);
    for (key, via) in keys[1..].iter().zip(owners[1..].iter().cycle()) {
        cluster.begin_lasting_put(via.as_str(), key, &"x".repeat(1_000), Ttl::Of(1_000));
    }
    cluster.run(OVERDUE_MS);
    let hint_bytes = |cluster: &Cluster| {
        cluster
            .machines()
            .map(|machine| machine.activity().hint_bytes)
            .sum::<u64>()
    };
    assert!(hint_bytes(&cluster) > 300_000);
    open(&mut cluster);
    assert!(hint_bytes(&cluster) < 30_000);
    assert_eq!(values(&mut cluster, &owners, &keys[0]), [1, 0, 0]);
    assert!(
        keys[1..]
            .iter()
            .all(|key| values(&mut cluster, &owners, key) == [0; 3])
    );
    assert_eq!(kept(&cluster, &keys), keys);
    heal(&mut cluster);
    prove(&mut cluster);
    assert_eq!(["a", "b", "c"].map(|name| cluster.stored(name)), [0; 3]);
}

#[test]
fn renewal_at_the_absent_member_survives_the_release() {
    let key = key("notes", "k");
    let (mut cluster, owners) = with_absent_owner(&key);
    cluster.put_over(owners[0].as_str(), &key, "for ever");
    cluster.run(OVERDUE_MS);
    open(&mut cluster);
    assert_eq!(values(&mut cluster, &owners, &key), [1, 0, 0]);
    heal(&mut cluster);
    prove(&mut cluster);
    for owner in &owners {
        assert_eq!(cluster.object(owner, &key).live(u64::MAX).count(), 1);
    }
}

#[test]
fn one_clock_releases_nothing_and_a_typed_key_waits_for_all() {
    for is_typed in [false, true] {
        let key = key("notes", "k");
        let (mut cluster, owners) = with_absent_owner(&key);
        if is_typed {
            cluster.edit("notes", |bucket| {
                bucket.kind = BucketKind::Typed(DataType {
                    name: "counter".to_owned(),
                    is_exact: false,
                })
            });
            cluster.run(OVERDUE_MS);
        } else {
            cluster.set_ahead(owners[1].clone(), 100 * OVERDUE_MS);
            cluster.run(10_000);
        }
        prove(&mut cluster);
        assert_eq!(values(&mut cluster, &owners, &key), [1; 3]);
    }
}
