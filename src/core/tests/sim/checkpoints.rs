//! Nodes that start from checkpoints and deltas, which must give what a scan gives (invariant 18).

use super::history::Check;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan};
use super::run::{Report, run_unread_with};
use super::world::World;
use super::{MUTANT_SEEDS, suite, survey};
use rejoin_core::bucket::BucketTable;
use rejoin_core::causality::dot::{Actor, Incarnation};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::repair::hash_tree::Tree;
use rejoin_core::replica::checkpoint::log::CheckpointLog;
use rejoin_core::replica::layout::{ReplicaRole, checkpoint_key, delta_key, object_key};
use rejoin_core::replica::storage::{Batch, Storage};
use rejoin_core::replica::store::ReplicaStore;
use rejoin_core::replica::usage::{Usage, UsageTable};
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::disk::Handle;
use rejoin_sim::trace::Trace;
use std::collections::BTreeMap;

const PARTITION: PartitionId = PartitionId(0);
const NOT_RESTORED: &str = "has restored what a scan does not find";

impl World {
    /// Call it before a node starts.
    pub fn prepare_checkpoints(&mut self, place: usize) {
        let node = &mut self.cluster.nodes[place];
        node.review_ms = self.setup.plan.checkpoint_review_ms;
        if self.mutant == Mutant::LosesDeltas {
            for partition in self.setup.placement.partitions().all() {
                let slots = delta_key(partition, 0)..delta_key(partition, u32::MAX);
                let deltas = node.disk.clone().scan(slots, usize::MAX);
                for (slot, _) in deltas.expect("it reads") {
                    node.disk.borrow_mut().forget(&slot);
                }
            }
        }
    }

    /// Call it right after the start, before anti-entropy can correct a tree.
    pub fn check_restored(&mut self, place: usize, buckets: &BucketTable) {
        let node = &self.cluster.nodes[place];
        let (Some(machine), Some(_)) = (&node.machine, node.review_ms) else {
            return;
        };
        let mut store = ReplicaStore::new(node.disk.clone(), Incarnation(0));
        store.keep_merges(buckets);
        let (restored_trees, restored_usage) = machine.derived();
        for partition in self.setup.placement.partitions().all() {
            let mut usage = UsageTable::new();
            let mut trees = BTreeMap::from_iter(
                buckets
                    .values()
                    .map(|bucket| (bucket.replicas(), Tree::default())),
            );
            let slice = store.slice(partition, None, None).expect("it reads");
            assert!(slice.is_last, "a plan has few keys");
            for (key, number) in slice.items {
                let object = store.record(partition, &key).expect("it reads").object;
                let counted = usage.entry(key.bucket().clone()).or_default();
                *counted = counted.plus(Usage::new(&key, &object));
                if let Some(bucket) = buckets.get(key.bucket()) {
                    trees
                        .entry(bucket.replicas())
                        .or_default()
                        .replace(&key, 0, number);
                }
            }
            let has_wrong_tree = trees.iter().any(|(n, tree)| {
                restored_trees
                    .tree(partition, *n)
                    .is_some_and(|restored| restored != tree)
            });
            let counted = restored_usage.exact(partition);
            if has_wrong_tree || counted.is_some_and(|counted| *counted != usage) {
                let what =
                    format!("n{place} {NOT_RESTORED} in {partition:?}: {counted:?}, {usage:?}");
                self.history.accuse(Check::Diverged, what);
            }
        }
    }
}

fn run(seed: u64, mutant: Mutant) -> Report {
    let mut plan = Plan::of(seed);
    plan.manners = Manners::Any;
    plan.checkpoint_review_ms = Some([1_000, 5_000, 60_000][(seed % 3) as usize]);
    plan.has_clean_stops = true;
    plan.faults.insert(Fault::Crash);
    plan.faults.remove(&Fault::Forget);
    plan.anti_entropy_interval_ms = 1_000;
    run_unread_with(plan, mutant, Trace::hashed())
}

#[test]
fn restored_trees_and_counts_equal_a_scan() {
    for seed in survey(suite::size(MUTANT_SEEDS)) {
        run(seed, Mutant::None).assert_lawful(seed);
    }
}

#[test]
fn checkpoint_without_its_deltas_is_caught() {
    let mut violations =
        (0..MUTANT_SEEDS).flat_map(|seed| run(seed, Mutant::LosesDeltas).violations);
    assert!(violations.any(|violation| violation.to_string().contains(NOT_RESTORED)));
}

fn key(number: u8) -> Key {
    let bucket = BucketName::new("notes").expect("a good name");
    Key::new(bucket, vec![number].into()).expect("a good key")
}

fn with_three_deltas() -> ReplicaStore<Handle> {
    let disk = Handle::default();
    let incarnation = Incarnation(1);
    let mut store = ReplicaStore::new(disk, incarnation);
    store
        .disk_mut()
        .keep_checkpoints(CheckpointLog::new(incarnation));
    store
        .disk_mut()
        .replace_checkpoint(PARTITION, Some(b"content".as_slice()), false)
        .expect("a good disk");
    for number in 0..3 {
        let mut object = Object::default();
        object.event(
            Actor {
                incarnation,
                epoch: 1,
            },
            Version::value("milk", 0),
        );
        store
            .write(&ReplicaRole::Home, PARTITION, &key(number), object, &[])
            .expect("a good disk");
    }
    assert_eq!(deltas_found(&store), Some(3));
    store
}

fn deltas_found(store: &ReplicaStore<Handle>) -> Option<usize> {
    let mut log = CheckpointLog::new(Incarnation(2));
    log.load(store.storage(), PARTITION);
    let found = log.take_found().remove(&PARTITION)?;
    Some(found.deltas()?.len())
}

#[test]
fn damage_to_any_item_invalidates_the_checkpoint() {
    let deltas = (0..3).map(|slot| delta_key(PARTITION, slot));
    for place in deltas.chain([checkpoint_key(PARTITION)]) {
        let store = with_three_deltas();
        store.storage().borrow_mut().corrupt(&place);
        assert_eq!(deltas_found(&store), None, "{place:?}");
    }
}

#[test]
fn write_without_a_delta_deletes_the_checkpoint() {
    let mut store = with_three_deltas();
    let mut batch = Batch::default();
    batch.delete(object_key(PARTITION, &key(0)));
    store.disk_mut().apply(batch).expect("a good disk");
    assert_eq!(deltas_found(&store), None);
}
