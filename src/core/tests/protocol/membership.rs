//! Members come and go: membership nodes that gossip over a network that delays, reorders and loses, from one seed.
//!
//! The shards are played: whoever has a duty in a partition says after a while that it is done. Data is moved in
//! the whole-cluster simulator, not here.
//!
//! Invariant: whatever happens, every partition has distinct primaries, and all views agree in the end.

mod sick_nodes;

use crate::gossip_network::GossipNetwork;
use bytes::Bytes;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rejoin_core::membership::gossip::{Gossip, Reply};
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::{PlanError, Requester, Wish, plan};
use rejoin_core::membership::snapshot::{
    CommitError, MembershipEffect, NodeIdentity, PartitionStage, ProposalId,
};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{
    MembershipPolicy, NodeFacts, PROTOCOL_MAX, PROTOCOL_MIN, Speaks,
};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{NodeId, Now};
use rejoin_core::ring::change::{ChangeProgress, RingChange};
use rejoin_core::ring::duties::Duty;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::partition_set::PartitionSet;
use rejoin_core::ring::placement::Placement;
use std::collections::{BTreeMap, BTreeSet};

const TOKEN: &[u8] = b"open sesame";
const PARTITIONS: u16 = 32;

fn node(place: usize) -> NodeId {
    NodeId::new(&format!("n{place}")).expect("a good name")
}

fn partitions() -> Partitions {
    Partitions::new(PARTITIONS).expect("in bounds")
}

fn members(places: impl IntoIterator<Item = usize>) -> Vec<Member> {
    places
        .into_iter()
        .map(|place| Member::new(node(place)))
        .collect()
}

struct Town {
    memberships: BTreeMap<NodeId, MembershipNode>,
    disks: BTreeMap<NodeId, BTreeMap<Bytes, Bytes>>,
    network: GossipNetwork<NodeId>,
    /// From whom to whom nothing arrives.
    cuts: BTreeSet<(NodeId, NodeId)>,
    told: Vec<String>,
    /// Nodes of a change that lost hand over what they hold.
    drains: bool,
    /// What has come of proposed changes, by who was asked for them.
    decided: BTreeMap<(NodeId, ProposalId), Result<u64, CommitError>>,
    /// What the data folders are called; those that are not here have no name.
    names_of_disks: BTreeMap<NodeId, DiskId>,
    /// A node that cannot become an owner of further partitions.
    full: Option<NodeId>,
}

impl Town {
    fn of(seed: u64, founders: usize) -> Self {
        let mut town = Self {
            memberships: BTreeMap::new(),
            disks: BTreeMap::new(),
            network: GossipNetwork::new(seed, 0..300),
            cuts: BTreeSet::new(),
            told: Vec::new(),
            drains: true,
            decided: BTreeMap::new(),
            names_of_disks: BTreeMap::new(),
            full: None,
        };
        for place in 0..founders {
            let disk = DiskId(place as u64 + 1);
            town.names_of_disks.insert(node(place), disk);
            town.found(place, founders);
        }
        town
    }

    /// Starts a founder with an empty disk: it knows what its configuration says.
    fn found(&mut self, place: usize, founders: usize) {
        let mut catalog = Catalog::default();
        let change = RingChange::first(partitions(), members(0..founders)).expect("good members");
        let fact = Fact::Change(Box::new(change));
        catalog
            .edit(Subject::Change, fact, node(0))
            .expect("in bounds");
        self.start(place, catalog, Some(TOKEN));
    }

    fn now(&self) -> Now {
        self.network.now()
    }

    fn start(&mut self, place: usize, catalog: Catalog, token: Option<&'static [u8]>) {
        let id = node(place);
        let identity = NodeIdentity {
            me: id.clone(),
            facts: NodeFacts {
                peer_address: format!("127.0.0.1:{}", 7101 + place),
                weight: 1,
                disk: self.names_of_disks.get(&id).copied().unwrap_or_default(),
                speaks: Speaks::upto(PROTOCOL_MAX),
                ..NodeFacts::default()
            },
            token: token.map(|token| Bytes::from_static(token).into()),
            partitions: partitions(),
        };
        let mut membership =
            MembershipNode::new(identity, catalog, place as u64 * 7919, self.now());
        let mut effects = Vec::new();
        membership
            .introduce(self.now(), &mut effects)
            .expect("in bounds");
        self.memberships.insert(id.clone(), membership);
        self.carry_out(&id, effects);
    }

    /// A node without a catalog that knows one seed.
    fn arrive(&mut self, place: usize, token: Option<&'static [u8]>) {
        self.start(place, Catalog::default(), token);
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self
            .memberships
            .get_mut(&node(place))
            .expect("it was started");
        membership.on_seed(now, node(0), &mut effects);
        self.carry_out(&node(place), effects);
    }

    fn carry_out(&mut self, from: &NodeId, effects: Vec<MembershipEffect>) {
        for effect in effects {
            match effect {
                MembershipEffect::Store(items) => {
                    let disk = self.disks.entry(from.clone()).or_default();
                    for (key, value) in items {
                        match value {
                            Some(value) => drop(disk.insert(key, value)),
                            None => drop(disk.remove(&key)),
                        }
                    }
                }
                MembershipEffect::Publish(snapshot) => check(&snapshot.placement),
                MembershipEffect::Decided { id, outcome } => {
                    let outcome = outcome.map(|plan| plan.change.version);
                    self.decided.insert((from.clone(), id), outcome);
                }
                MembershipEffect::Left => {} // Its process could end; here it goes on, and may join again.
                MembershipEffect::Tell(what)
                | MembershipEffect::Stranger(what)
                | MembershipEffect::Warn(what)
                | MembershipEffect::Overruled(what) => {
                    self.told.push(format!("{from}: {what}"));
                }
                MembershipEffect::Rename(disk) => {
                    self.names_of_disks.insert(from.clone(), disk);
                }
                MembershipEffect::Send { to, gossip } => {
                    self.network.send(from.clone(), to, &gossip);
                }
            }
        }
    }

    /// Lets time pass; whoever has a duty fulfils it sooner or later.
    fn run(&mut self, for_ms: u64) {
        let end_ms = self.network.now_ms + for_ms;
        while self.network.now_ms < end_ms {
            self.network.now_ms += 50;
            self.deliver();
            let now = self.now();
            for id in self.names() {
                self.work(&id);
                let mut effects = Vec::new();
                let membership = self.memberships.get_mut(&id).expect("it runs");
                if membership.next_deadline() <= now.monotonic {
                    membership.tick(now, &mut effects);
                }
                self.carry_out(&id, effects);
            }
        }
    }

    fn deliver(&mut self) {
        while let Some((from, to, gossip)) = self.network.receive() {
            let now = self.now();
            let is_cut = self.cuts.contains(&(from.clone(), to.clone()));
            let Some(membership) = self.memberships.get_mut(&to).filter(|_| !is_cut) else {
                continue;
            };
            let mut effects = Vec::new();
            // As the shell does, which has heard the name of the disk in the hello.
            let disk = self.names_of_disks.get(&from).copied().unwrap_or_default();
            match membership
                .snapshot()
                .catalog
                .departed(&from, disk)
                .is_some()
            {
                true => membership.on_departed(now, from, disk, &mut effects),
                false => membership.on_gossip(now, from, gossip, &mut effects),
            }
            self.carry_out(&to, effects);
        }
    }

    fn work(&mut self, id: &NodeId) {
        let now = self.now();
        let membership = self.memberships.get_mut(id).expect("it runs");
        let placement = membership.snapshot().placement.clone();
        if placement.is_settled() {
            return;
        }
        if placement.owing().contains(id) && placement.is_switched_everywhere() {
            for partition in partitions().all().filter(|_| self.drains) {
                membership.on_moved(now, placement.change(), partition, PartitionStage::Drained);
            }
        }
        for partition in placement.unsettled() {
            let is_mover = placement.movers(partition).contains(id);
            let lacks_room = self.full.as_ref().is_some_and(|full| {
                placement
                    .preference_list(partition, 3)
                    .pending
                    .contains(full)
            });
            if !is_mover || lacks_room || self.network.rng.random_bool(0.7) {
                continue;
            }
            let stage = match placement.is_copied(partition) {
                true => PartitionStage::Released,
                false => PartitionStage::Copied,
            };
            membership.on_moved(now, placement.change(), partition, stage);
        }
    }

    fn names(&self) -> Vec<NodeId> {
        self.memberships.keys().cloned().collect()
    }

    fn commit(&mut self, at: usize, wish: &Wish) -> Result<u64, CommitError> {
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self.memberships.get_mut(&node(at)).expect("it runs");
        let committed = membership.commit(now, wish, None, false, &mut effects);
        self.carry_out(&node(at), effects);
        committed.map(|plan| plan.change.version)
    }

    /// Asks for a change as an operator does, and waits for what comes of it.
    fn propose(&mut self, at: usize, wish: &Wish, force: bool) -> Result<u64, CommitError> {
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self.memberships.get_mut(&node(at)).expect("it runs");
        let id = membership.propose(now, wish, None, force, &mut effects)?;
        self.carry_out(&node(at), effects);
        for _ in 0..200 {
            if let Some(outcome) = self.decided.remove(&(node(at), id)) {
                return outcome;
            }
            self.run(50);
        }
        panic!("nothing has come of it");
    }

    fn cut(&mut self, left: &[usize], right: &[usize]) {
        for (left, right) in left
            .iter()
            .flat_map(|l| right.iter().map(move |r| (*l, *r)))
        {
            self.cuts.insert((node(left), node(right)));
            self.cuts.insert((node(right), node(left)));
        }
    }

    fn force(&mut self, at: usize, wish: &Wish) -> Result<u64, CommitError> {
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self.memberships.get_mut(&node(at)).expect("it runs");
        let committed = membership.commit(now, wish, None, true, &mut effects);
        self.carry_out(&node(at), effects);
        committed.map(|plan| plan.change.version)
    }

    fn set_policy(&mut self, at: usize, policy: MembershipPolicy) {
        self.edit(at, vec![(Subject::Policy, Fact::Policy(policy))]);
    }

    fn edit(&mut self, at: usize, rows: Vec<(Subject, Fact)>) {
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self.memberships.get_mut(&node(at)).expect("it runs");
        membership.edit(now, rows, &mut effects).expect("in bounds");
        self.carry_out(&node(at), effects);
    }

    /// A node that leaves has nothing left that others lack.
    fn hand_over(&mut self, place: usize) {
        let mut effects = Vec::new();
        let now = self.now();
        let membership = self.memberships.get_mut(&node(place)).expect("it runs");
        membership.on_empty(now, &mut effects);
        self.carry_out(&node(place), effects);
    }

    /// Says to the nodes at `observers` for how long `gone` has not been reached.
    fn miss(&mut self, observers: &[usize], gone: usize, down_ms: u64) {
        let now = self.now();
        for place in observers {
            let membership = self.memberships.get_mut(&node(*place)).expect("it runs");
            membership.on_suspects(now, vec![(node(gone), down_ms)]);
        }
    }

    fn placement(&self, place: usize) -> std::sync::Arc<Placement> {
        self.memberships[&node(place)].snapshot().placement.clone()
    }

    fn member_names(&self, place: usize) -> Vec<String> {
        let placement = self.placement(place);
        placement
            .members()
            .iter()
            .map(|member| member.id.to_string())
            .collect()
    }

    fn all_agree(&self) {
        let hashes: BTreeSet<(u64, u64)> = self
            .memberships
            .values()
            .map(|membership| {
                (
                    membership.snapshot().hash,
                    membership.snapshot().placement.hash(),
                )
            })
            .collect();
        assert_eq!(hashes.len(), 1, "views differ; told: {:?}", self.told);
    }
}

/// Every partition has as many distinct primaries as there can be, whatever the moment.
fn check(placement: &Placement) {
    for partition in placement.partitions().all() {
        for n in 1..=4 {
            let primaries = placement.primaries(partition, n);
            let distinct: BTreeSet<_> = primaries.iter().collect();
            assert_eq!(distinct.len(), primaries.len());
            let pending = placement.preference_list(partition, n).pending;
            assert!(pending.iter().all(|node| !distinct.contains(node)));
        }
    }
}

#[test]
fn s4_8_histories_are_reconciled_by_gossip_although_messages_are_lost() {
    for seed in 0..8 {
        let mut town = Town::of(seed, 6);
        town.network.loss = 0.4;
        town.run(2_000);
        town.set_policy(
            3,
            MembershipPolicy {
                replace_after_ms: Some(60_000),
                ..MembershipPolicy::default()
            },
        );
        town.run(20_000);
        town.all_agree();
        let policy = town.memberships[&node(0)].snapshot().catalog.policy();
        assert_eq!(policy.replace_after_ms, Some(60_000));
    }
}

#[test]
fn s4_8_a_seed_lets_a_node_with_the_token_in_and_ignores_one_without() {
    let mut town = Town::of(1, 3);
    town.run(1_000);
    town.arrive(3, Some(TOKEN));
    town.arrive(4, Some(b"a guess"));
    town.arrive(5, None);
    town.run(20_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n3"]);
    assert!(town.placement(0).is_settled());
    assert!(!town.memberships[&node(4)].has_cluster());
    assert!(!town.memberships[&node(5)].has_cluster());
    assert!(
        town.told
            .iter()
            .any(|told| told.contains("without the token"))
    );
}

#[test]
fn founders_that_lose_their_disks_hear_again_from_a_node_that_joined_since() {
    let mut town = Town::of(1, 3);
    town.run(1_000);
    town.arrive(3, Some(TOKEN));
    town.run(20_000);
    for place in 0..3 {
        town.found(place, 3);
    }
    assert_eq!(town.member_names(0), ["n0", "n1", "n2"]);
    town.run(20_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n3"]);
    town.all_agree();
}

#[test]
fn two_that_refuse_each_other_do_so_once_a_round() {
    let mut town = Town::of(1, 3);
    town.arrive(3, Some(TOKEN));
    town.run(20_000);
    let catalog = town.memberships[&node(3)].snapshot().catalog.clone();
    town.start(3, (*catalog).clone(), Some(b"a guess"));
    for place in 0..3 {
        town.found(place, 3);
    }
    town.told.clear();
    town.run(20_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2"]);
    let refusals = town.told.iter().filter(|told| told.contains("without"));
    assert!((1..=60).contains(&refusals.count()), "{:?}", town.told);
}

#[test]
fn nodes_that_arrive_together_join_in_one_change() {
    let mut town = Town::of(2, 3);
    town.run(1_000);
    (3..6).for_each(|place| town.arrive(place, Some(TOKEN)));
    town.run(30_000);
    assert_eq!(town.member_names(0).len(), 6);
    assert_eq!(town.placement(0).version(), 2);
    town.all_agree();
}

#[test]
fn s4_8_without_the_policy_members_change_by_command_only() {
    let mut town = Town::of(3, 3);
    town.run(1_000);
    town.set_policy(
        0,
        MembershipPolicy {
            auto_join: false,
            ..MembershipPolicy::default()
        },
    );
    town.arrive(3, Some(TOKEN));
    town.run(20_000);
    assert_eq!(town.member_names(0).len(), 3);
    town.commit(1, &Wish::Join(BTreeSet::from([node(3)])))
        .expect("it is known");
    town.run(20_000);
    assert_eq!(town.member_names(2).len(), 4);
    assert!(town.placement(3).is_settled());
}

#[test]
fn one_change_is_under_way_at_a_time_and_it_can_be_cancelled() {
    let mut town = Town::of(4, 5);
    town.run(1_000);
    town.commit(0, &Wish::Leave([node(4)].into()))
        .expect("a member");
    town.run(300);
    let second = town.commit(0, &Wish::Leave([node(3)].into()));
    assert!(matches!(
        second,
        Err(CommitError::Plan(PlanError::UnderWay { .. }))
    ));
    town.commit(0, &Wish::Cancel).expect("it is under way");
    town.run(20_000);
    assert_eq!(town.member_names(2).len(), 5);
    assert!(town.placement(2).is_settled());
    town.all_agree();
}

#[test]
fn s4_8_the_history_is_kept_and_a_member_that_has_left_stays_away() {
    let mut town = Town::of(5, 3);
    town.run(1_000);
    town.arrive(3, Some(TOKEN));
    town.run(20_000);
    town.commit(0, &Wish::Leave([node(3)].into()))
        .expect("a member");
    town.run(30_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2"]);
    assert!(town.placement(0).is_settled());
    // Nobody waits until it knows what has moved, so it does not say who owns what.
    let outside = town.commit(3, &Wish::Leave([node(2)].into()));
    assert!(matches!(outside, Err(CommitError::Outsider(_))));
    let log = &town.memberships[&node(1)]
        .snapshot()
        .catalog
        .change()
        .expect("a change")
        .log;
    let what: Vec<&str> = log.iter().map(|entry| entry.what.as_str()).collect();
    assert_eq!(what, ["join n3", "leave n3"]);
}

#[test]
fn what_a_node_writes_that_takes_no_part_is_in_force_nowhere_in_the_end() {
    let mut town = Town::of(7, 4);
    town.run(1_000);
    town.commit(0, &Wish::Leave([node(3)].into()))
        .expect("a member");
    town.run(30_000);
    town.hand_over(3);
    town.run(10_000);
    // As if it had been asked before it heard that it had left.
    town.set_policy(
        3,
        MembershipPolicy {
            paused: true,
            ..MembershipPolicy::default()
        },
    );
    town.run(10_000);
    let leaver = &town.memberships[&node(3)];
    assert!(matches!(
        leaver.check_heard(),
        Err(CommitError::Outsider(_))
    ));
    assert!(!leaver.snapshot().catalog.policy().paused);
    town.all_agree();
    // A change that it is forced to would be in force there alone.
    let forced = town.force(3, &Wish::Remove([node(2)].into()));
    assert!(matches!(forced, Err(CommitError::Outsider(_))));
}

#[test]
fn a_dead_member_is_replaced_only_after_the_window_and_by_several_observers() {
    let mut town = Town::of(6, 5);
    town.set_policy(
        0,
        MembershipPolicy {
            replace_after_ms: Some(60_000),
            ..MembershipPolicy::default()
        },
    );
    town.run(5_000);
    town.memberships.remove(&node(4));
    for (observers, down_ms, members) in [
        (&[0, 1, 2, 3][..], 30_000, 5), // Too early.
        (&[0][..], 90_000, 5),          // One observer.
        (&[0, 1][..], 90_000, 5),       // Half of the others is no majority.
        (&[0, 1, 2, 3][..], 90_000, 4),
    ] {
        town.miss(&[0, 1, 2, 3], 4, 0);
        town.run(12_000);
        town.miss(observers, 4, down_ms);
        let rest: Vec<usize> = (0..4).filter(|place| !observers.contains(place)).collect();
        let now = town.now();
        for place in rest {
            let membership = town.memberships.get_mut(&node(place)).expect("it runs");
            membership.on_suspects(now, Vec::new());
        }
        town.run(8_000);
        assert_eq!(
            town.member_names(0).len(),
            members,
            "{observers:?} {down_ms}"
        );
    }
    town.run(20_000);
    assert!(town.placement(0).is_settled());
}

#[test]
fn a_standby_takes_the_place_of_a_dead_member() {
    let mut town = Town::of(7, 4);
    town.set_policy(
        0,
        MembershipPolicy {
            auto_join: false,
            replace_after_ms: Some(60_000),
            paused: false,
        },
    );
    town.run(2_000);
    town.arrive(9, Some(TOKEN));
    town.run(10_000);
    town.memberships.remove(&node(2));
    town.miss(&[0, 1, 3], 2, 70_000);
    town.run(4_000);
    assert_eq!(town.member_names(1), ["n0", "n1", "n3", "n9"]);
    town.run(20_000);
    assert!(town.placement(9).is_settled());
}

#[test]
fn the_stop_button_stops_what_happens_by_itself() {
    let mut town = Town::of(8, 3);
    town.set_policy(
        1,
        MembershipPolicy {
            paused: true,
            ..MembershipPolicy::default()
        },
    );
    town.run(2_000);
    town.arrive(3, Some(TOKEN));
    town.run(20_000);
    assert_eq!(town.member_names(0).len(), 3);
}

#[test]
fn two_sides_that_change_the_members_apart_agree_after_the_heal() {
    for seed in 0..8 {
        let mut town = Town::of(seed, 5);
        town.run(1_000);
        for left in [0, 1] {
            for right in [2, 3, 4] {
                town.cuts.insert((node(left), node(right)));
                town.cuts.insert((node(right), node(left)));
            }
        }
        town.commit(0, &Wish::Remove([node(4)].into()))
            .expect("a member");
        town.commit(2, &Wish::Remove([node(1)].into()))
            .expect("a member");
        town.run(10_000);
        town.cuts.clear();
        town.run(30_000);
        town.all_agree();
        assert_eq!(town.member_names(0).len(), 4);
    }
}

/// Plays a change in every order in which it may come about.
fn each_step(seed: u64, mut watch: impl FnMut(&Placement, &RingChange)) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let count = rng.random_range(3..8);
    let before: Vec<usize> = (0..count).collect();
    let mut after = before.clone();
    match rng.random_range(0..3) {
        0 => after.push(count),
        1 => drop(after.remove(rng.random_range(0..count))),
        _ => after[0] = count,
    }
    let first = RingChange::first(partitions(), members(before)).expect("good members");
    let still = Placement::new(&first, BTreeMap::new()).expect("good members");
    let change = RingChange {
        version: 2,
        before: still.current(),
        members: members(after),
        ..first
    };
    let mut progress: BTreeMap<NodeId, ChangeProgress> = BTreeMap::new();
    let mut steps: Vec<(PartitionId, NodeId)> = Vec::new();
    let goal = Placement::new(&change, BTreeMap::new()).expect("good members");
    for partition in partitions().all() {
        steps.extend(
            goal.movers(partition)
                .iter()
                .map(|node| (partition, node.clone())),
        );
    }
    while !steps.is_empty() {
        let (partition, node) = steps.swap_remove(rng.random_range(0..steps.len()));
        let progress_of = progress.entry(node);
        let set = progress_of.or_insert_with(|| ChangeProgress::none(goal.change(), partitions()));
        set.released.insert(partition);
        watch(&goal.advanced(progress.clone()), &change);
    }
}

#[test]
fn every_moment_of_a_change_has_n_distinct_primaries() {
    for seed in 0..30 {
        let mut last = None;
        each_step(seed, |placement, change| {
            check(placement);
            let smaller = change.members.len().min(change.members_before.len());
            for partition in partitions().all() {
                assert!(placement.primaries(partition, 3).len() >= smaller.min(3));
            }
            last = Some(placement.clone());
        });
        assert!(
            last.is_none_or(|placement| placement.is_settled()),
            "seed {seed}"
        );
    }
}

/// Copies a write from old owners to new ones as the duties say, and counts where it is afterwards.
#[test]
fn a_write_that_w_primaries_have_is_on_w_primaries_after_the_switch() {
    for seed in 0..30 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        each_step(seed, |placement, _| {
            let Some(partition) = placement.unsettled().next() else {
                return;
            };
            let old = placement.primaries(partition, 3);
            let w = rng.random_range(1..=old.len().min(placement.members().len()));
            let holders: BTreeSet<NodeId> = old.iter().take(w).cloned().collect();
            let mut after = holders.clone();
            for (mover, duty) in placement.duties(partition, 3) {
                match duty {
                    Duty::Give(heirs) if holders.contains(&mover) => after.extend(heirs),
                    Duty::Take(sources) if sources.iter().any(|s| holders.contains(s)) => {
                        after.insert(mover);
                    }
                    Duty::Give(_) | Duty::Take(_) => {}
                }
            }
            let goal = placement.goal(partition, 3);
            let kept = goal.iter().filter(|node| after.contains(node)).count();
            assert!(kept >= w.min(goal.len()), "seed {seed}: {kept} of {w}");
        });
    }
}

#[test]
fn a_set_of_partitions_that_is_too_short_names_nothing() {
    let small = PartitionSet::none(Partitions::new(1).expect("in bounds"));
    assert!(!small.contains(PartitionId(4_000)));
}

#[test]
fn a_partition_beyond_the_ring_has_nobody_and_breaks_nothing() {
    let first = RingChange::first(partitions(), members(0..4)).expect("good members");
    let placement = Placement::new(&first, BTreeMap::new()).expect("good members");
    let beyond = PartitionId(PARTITIONS);
    assert!(placement.primaries(beyond, 3).is_empty());
    assert!(!placement.keeps(beyond, 3, &node(0)));
    assert!(placement.preference_list(beyond, 3).pending.is_empty());
}

#[test]
fn an_own_row_of_another_size_that_comes_back_from_outside_is_not_built_on() {
    let mut town = Town::of(9, 3);
    town.run(1_000);
    town.commit(0, &Wish::Leave([node(2)].into()))
        .expect("a member");
    let placement = town.placement(0);
    let small = Partitions::new(1).expect("in bounds");
    let mut catalog = Catalog::clone(&town.memberships[&node(0)].snapshot().catalog);
    let row = Fact::Progress(ChangeProgress::none(placement.change(), small));
    let edited = catalog.edit(Subject::Progress(node(2)), row, node(1));
    edited.expect("in bounds");
    let gossip = Gossip::Rows {
        rows: catalog.encode(),
        hash: catalog.hash(),
        reply: Reply::Nothing,
    };
    let (now, mut effects) = (town.now(), Vec::new());
    let leaver = town.memberships.get_mut(&node(2)).expect("it runs");
    leaver.on_gossip(now, node(1), gossip, &mut effects);
    town.carry_out(&node(2), effects);
    town.run(20_000);
    assert!(town.placement(0).is_settled());
}

#[test]
fn a_member_that_was_cut_off_does_not_say_by_its_own_view_who_holds_what() {
    let mut town = Town::of(3, 14);
    let policy = MembershipPolicy {
        auto_join: false,
        ..MembershipPolicy::default()
    };
    town.set_policy(0, policy);
    (14..20).for_each(|place| town.arrive(place, Some(TOKEN)));
    town.run(5_000);
    let joining = (14..20).map(node).collect();
    let change = town.commit(0, &Wish::Join(joining)).expect("a good plan");
    let mut rounds = 0;
    while town.placement(13).version() != change {
        town.run(50);
        rounds += 1;
        assert!(rounds < 100);
    }
    for place in (0..20).filter(|place| *place != 13) {
        town.cuts.insert((node(13), node(place)));
        town.cuts.insert((node(place), node(13)));
    }
    town.run(60_000);
    let known = town.placement(0);
    let has_moved = |p: &PartitionId| known.is_switched(*p) && !known.movers(*p).is_empty();
    let moved: Vec<PartitionId> = known.partitions().all().filter(has_moved).collect();
    assert!(!moved.is_empty());
    town.force(13, &Wish::Cancel).expect("it takes part");
    town.cuts.clear();
    town.run(15_000); // Among twenty nodes, news travel from neighbour to neighbour.
    town.all_agree();
    let placement = town.placement(0);
    assert_eq!(placement.version(), change + 1);
    let wrong = moved.iter().filter(|p| {
        let said: BTreeSet<&NodeId> = placement.before().of_partition(**p).take(3).collect();
        let held = known.primaries(**p, 3);
        said != held.iter().collect()
    });
    let wrong = wrong.count();
    assert_eq!(wrong, 0, "of {} are said to be held by others", moved.len());
    town.run(60_000);
    assert!(town.placement(13).is_settled());
    town.all_agree();
}

#[test]
fn a_node_that_hears_late_how_far_an_interrupted_change_came_takes_back_what_it_thought() {
    let first = RingChange::first(partitions(), members(0..4)).expect("good members");
    let join = RingChange {
        version: 2,
        members: members(0..6),
        ..first.clone()
    };
    let begun = Placement::new(&join, BTreeMap::new()).expect("good members");
    let moves = |p: &PartitionId| !begun.movers(*p).is_empty();
    let partition = partitions().all().find(moves).expect("something moves");
    let cancel = RingChange {
        version: 3,
        members: members(0..4),
        members_before: members(0..6),
        interrupted: begun.interrupted(&join),
        ..first
    };
    let mut rows = BTreeMap::new();
    let placement = Placement::new(&cancel, rows.clone()).expect("good members");
    assert!(!placement.is_decided(partition) && !placement.is_settled());
    assert_eq!(
        placement.primaries(partition, 3),
        begun.primaries(partition, 3)
    );
    // What all movers have said of the join arrives after the change that cancels it.
    for mover in begun.movers(partition) {
        let mut row = ChangeProgress::none(join.id(), partitions());
        row.released.insert(partition);
        rows.insert(mover.clone(), row);
    }
    let placement = placement.advanced(rows.clone());
    assert!(placement.is_decided(partition) && !placement.is_switched(partition));
    assert_eq!(placement.primaries(partition, 3), begun.goal(partition, 3));
    // One that goes on without having released it proves that nobody has seen it switched.
    let mover = begun
        .movers(partition)
        .first()
        .expect("something moves")
        .clone();
    let row = ChangeProgress::none(join.id(), partitions());
    let row = row.next(cancel.id(), partitions(), &[join.id()]);
    let refuted = Placement::new(&cancel, BTreeMap::from([(mover, row)])).expect("good members");
    assert!(refuted.is_decided(partition) && refuted.is_switched(partition));
    assert_eq!(
        refuted.primaries(partition, 3),
        begun.primaries(partition, 3)
    );
}

#[test]
fn cluster_version_is_never_below_the_lowest_that_can_connect() {
    let mut town = Town::of(11, 3);
    let check = |town: &Town| {
        let snapshot = town.memberships[&node(0)].snapshot();
        assert_eq!(snapshot.cluster_version(), PROTOCOL_MIN);
        assert_eq!(snapshot.require("it", PROTOCOL_MIN), Ok(()));
        snapshot.require("it", PROTOCOL_MAX + 1).expect_err("none")
    };
    town.cut(&[0], &[1, 2]);
    assert!(
        town.memberships[&node(0)]
            .snapshot()
            .catalog
            .node(&node(1))
            .is_none()
    );
    check(&town);
    // As after a stop of all nodes, when the others have not started yet.
    let stored = NodeFacts {
        speaks: Speaks { min: 3, max: 4 },
        ..NodeFacts::default()
    };
    let row = |place| (Subject::Node(node(place)), Fact::Node(stored.clone()));
    town.edit(0, vec![row(1), row(2)]);
    assert_eq!(check(&town).lacking, [node(0), node(1), node(2)]);
}

#[test]
fn a_change_is_committed_with_a_majority_of_the_members_before_it_or_by_force() {
    let mut town = Town::of(11, 5);
    town.run(5_000);
    town.cut(&[0, 1], &[2, 3, 4]);
    let refused = town.propose(0, &Wish::Remove([node(4)].into()), false);
    let minority = CommitError::Minority {
        agreeing: 2,
        needed: 3,
        of: 5,
    };
    assert_eq!(refused, Err(minority));
    assert_eq!(town.placement(0).version(), 1);
    assert_eq!(
        town.propose(2, &Wish::Remove([node(0)].into()), false),
        Ok(2)
    );
    assert_eq!(
        town.propose(3, &Wish::Remove([node(1)].into()), false),
        Ok(3)
    );
    town.run(20_000);
    assert!(town.placement(2).may_reap());
    // The other side forces two, and is overruled all the same: no majority stands behind them.
    assert_eq!(
        town.propose(1, &Wish::Remove([node(4)].into()), true),
        Ok(2)
    );
    assert_eq!(
        town.propose(1, &Wish::Remove([node(3)].into()), true),
        Ok(3)
    );
    town.run(20_000);
    assert!(
        !town.placement(1).may_reap(),
        "who was given up may be alive"
    );
    town.cuts.clear();
    town.run(30_000);
    for place in 1..5 {
        assert_eq!(town.member_names(place), ["n2", "n3", "n4"]);
    }
    assert!(town.placement(2).is_settled());
}

#[test]
fn a_node_that_was_given_up_without_a_majority_is_removed_once_more_before_anything_is_reaped() {
    let mut town = Town::of(12, 3);
    town.run(2_000);
    town.memberships.remove(&node(1));
    town.memberships.remove(&node(2));
    let refused = town.propose(0, &Wish::Remove([node(2)].into()), false);
    assert!(matches!(refused, Err(CommitError::Minority { .. })));
    for gone in [2, 1] {
        let forced = town.propose(0, &Wish::Remove([node(gone)].into()), true);
        assert!(forced.is_ok(), "{forced:?}");
        town.run(10_000);
        assert!(!town.placement(0).may_reap());
    }
    assert!(town.placement(0).is_settled());
    let forced = town.propose(0, &Wish::Remove([node(2)].into()), true);
    assert!(forced.is_ok(), "{forced:?}");
    assert!(!town.placement(0).may_reap(), "one is left");
    let forced = town.propose(0, &Wish::Remove([node(1)].into()), true);
    assert!(forced.is_ok(), "{forced:?}");
    town.run(10_000);
    assert!(town.placement(0).may_reap());
}

#[test]
fn a_member_that_takes_another_weight_stays_in_its_zone_and_the_other_way_round() {
    let mut town = Town::of(16, 3);
    town.run(1_000);
    let resized = |weight, zone: Option<&str>| Wish::Resize {
        node: node(1),
        weight,
        zone: zone.map(str::to_owned),
    };
    for wish in [resized(None, Some("west")), resized(Some(4), None)] {
        town.commit(0, &wish).expect("a good plan");
        town.run(20_000);
    }
    let expected = Member {
        weight: 4,
        zone: "west".to_owned(),
        ..Member::new(node(1))
    };
    assert_eq!(town.placement(0).members()[1], expected);
    town.commit(0, &resized(None, Some("")))
        .expect("a good plan");
    assert_eq!(town.placement(0).members()[1].zone, "");
}

/// Counts of changes come with gossip, from whoever.
#[test]
fn a_change_after_one_with_the_greatest_counts_is_planned_and_overflows_nothing() {
    let first = RingChange::first(partitions(), members(0..4)).expect("good members");
    let last = RingChange {
        version: u64::MAX,
        mandates: u64::MAX,
        ..first
    };
    let mut catalog = Catalog::default();
    let fact = Fact::Change(Box::new(last.clone()));
    let edited = catalog.edit(Subject::Change, fact, node(0));
    edited.expect("in bounds");
    let placement = Placement::new(&last, BTreeMap::new()).expect("good members");
    let asked = Requester {
        by: node(0),
        at_ms: 1,
        force: false,
        has_majority: true,
    };
    let planned = plan(&catalog, &placement, &Wish::Leave([node(3)].into()), asked);
    let change = planned.expect("a good plan").change;
    assert_eq!((change.version, change.mandates), (u64::MAX, u64::MAX));
}

#[test]
fn a_proposed_change_waits_for_what_the_majority_knows() {
    let mut town = Town::of(13, 5);
    town.run(5_000);
    town.cut(&[0], &[1, 2, 3, 4]);
    assert_eq!(
        town.propose(1, &Wish::Leave([node(4)].into()), false),
        Ok(2)
    );
    town.run(20_000);
    let late = town.propose(0, &Wish::Leave([node(3)].into()), false);
    assert!(
        matches!(late, Err(CommitError::Minority { .. })),
        "{late:?}"
    );
    town.cuts.clear();
    assert_eq!(
        town.propose(0, &Wish::Leave([node(3)].into()), false),
        Ok(3)
    );
    town.run(20_000);
    town.all_agree();
    assert_eq!(town.member_names(0), ["n0", "n1", "n2"]);
}

/// Three and two that cannot talk: the two let a newcomer in by force, the three change a weight. Then all can talk again.
fn with_a_change_that_lost(drains: bool) -> Town {
    let mut town = Town::of(14, 5);
    town.drains = drains;
    let policy = MembershipPolicy {
        auto_join: false,
        ..MembershipPolicy::default()
    };
    town.set_policy(0, policy);
    town.arrive(5, Some(TOKEN));
    town.run(5_000);
    town.cut(&[0, 1, 2], &[3, 4, 5]);
    let joining = BTreeSet::from([node(5)]);
    assert_eq!(town.propose(3, &Wish::Join(joining), true), Ok(2));
    let heavy = Wish::Resize {
        node: node(1),
        weight: Some(2),
        zone: None,
    };
    assert_eq!(town.propose(0, &heavy, false), Ok(2));
    town.run(10_000);
    town.cuts.clear();
    town.run(20_000);
    town.all_agree();
    assert_eq!(town.member_names(5), ["n0", "n1", "n2", "n3", "n4"]);
    town
}

#[test]
fn nothing_is_settled_before_the_nodes_of_a_change_that_lost_have_handed_over_what_they_hold() {
    let mut town = with_a_change_that_lost(false);
    let placement = town.placement(0);
    assert!(placement.is_switched_everywhere() && !placement.is_settled());
    assert!(!placement.may_reap());
    assert!(placement.owing().contains(&node(5)), "a stranger");
    assert!(placement.owing().contains(&node(3)), "a member");
    assert!(placement.nodes().contains(&node(5)), "it is talked to");
    let early = town.propose(0, &Wish::Leave([node(4)].into()), false);
    let owing = |outcome: &Result<u64, CommitError>| {
        matches!(outcome, Err(CommitError::Plan(PlanError::Owing(_))))
    };
    assert!(owing(&early), "{early:?}");
    town.drains = true;
    town.run(20_000);
    town.all_agree();
    assert!(town.placement(0).is_settled());
    assert!(!town.placement(0).nodes().contains(&node(5)));
}

#[test]
fn a_stranger_of_a_change_that_lost_and_is_gone_is_given_up_by_command() {
    let mut town = with_a_change_that_lost(false);
    town.memberships.remove(&node(5));
    town.drains = true;
    town.run(20_000);
    assert_eq!(*town.placement(0).owing(), BTreeSet::from([node(5)]));
    assert!(!town.placement(0).is_settled());
    assert_eq!(
        town.propose(0, &Wish::Remove([node(5)].into()), false),
        Ok(3)
    );
    town.run(20_000);
    assert!(town.placement(0).is_settled());
}

#[test]
fn a_founder_on_an_empty_folder_records_its_earlier_disk_whichever_row_wins() {
    for (seed, disk) in [1, 2, 50, 300, u64::MAX].into_iter().enumerate() {
        let mut town = Town::of(seed as u64, 3);
        town.run(3_000);
        town.names_of_disks.insert(node(2), DiskId(disk));
        town.found(2, 3);
        town.run(10_000);
        town.all_agree();
        assert!(departed(&town, 0, 2, 3), "the earlier disk, after {disk}");
        assert!(!departed(&town, 0, 2, disk), "the new disk {disk}");
    }
}

#[test]
fn members_that_lose_their_disks_at_once_are_members_with_the_new_ones() {
    for seed in 0..8 {
        let mut town = Town::of(seed, 5);
        town.run(3_000);
        // The second time their rows have been edited more often than those that they begin with.
        for disks in [50, 10] {
            for place in 0..4 {
                let disk = DiskId(disks + place as u64);
                town.names_of_disks.insert(node(place), disk);
                town.found(place, 5);
            }
            town.run(20_000);
            town.all_agree();
            for place in 0..4 {
                assert!(!departed(&town, 4, place, disks + place as u64), "{seed}");
            }
        }
        assert!(departed(&town, 4, 0, 50), "its folder was replaced");
    }
}

/// Four founders; the last is cut off, removed, and its change comes to its end. The catalog that its disk holds.
fn with_one_removed() -> (Town, Catalog) {
    let mut town = Town::of(3, 4);
    town.run(3_000);
    let stale = Catalog::clone(&town.memberships[&node(3)].snapshot().catalog);
    town.memberships.remove(&node(3));
    town.commit(0, &Wish::Remove([node(3)].into()))
        .expect("it is dead");
    town.run(20_000);
    assert!(town.placement(0).is_settled());
    (town, stale)
}

fn departed(town: &Town, place: usize, of: usize, disk: u64) -> bool {
    let snapshot = town.memberships[&node(place)].snapshot();
    snapshot.catalog.departed(&node(of), DiskId(disk)).is_some()
}

#[test]
fn a_removed_node_that_comes_back_with_its_disk_is_told_and_not_heard() {
    let (mut town, mut stale) = with_one_removed();
    // It had edited more than anybody since: were it believed, its change would win.
    let change = stale.change().expect("a cluster").clone();
    for version in 2..9 {
        let change = RingChange {
            version,
            ..change.clone()
        };
        let fact = Fact::Change(Box::new(change));
        stale
            .edit(Subject::Change, fact, node(3))
            .expect("in bounds");
    }
    town.start(3, stale, Some(TOKEN));
    town.run(10_000);
    for place in 0..3 {
        assert!(departed(&town, place, 3, 4), "{place}");
        assert_eq!(town.member_names(place), ["n0", "n1", "n2"], "{place}");
    }
    assert!(departed(&town, 3, 3, 4));
    assert!(town.placement(0).has_departed(&node(3)));
    let said = |words: &str| town.told.iter().any(|told| told.contains(words));
    assert!(said(
        "n3 left the cluster by change 2 (remove n3) and is back"
    ));
    assert!(said("n3: this node left the cluster by change 2"));
    let join = Wish::Join(BTreeSet::from([node(3)]));
    let refused = town.commit(0, &join).expect_err("with its old disk");
    assert!(
        refused.to_string().contains("empty data folder"),
        "{refused}"
    );
}

#[test]
fn a_departed_disk_is_answered_once_a_round_and_told_the_current_disk_of_its_node() {
    let (mut town, _) = with_one_removed();
    let now = town.now();
    let member = town.memberships.get_mut(&node(0)).expect("it runs");
    let mut effects = Vec::new();
    for _ in 0..10 {
        member.on_departed(now, node(3), DiskId(4), &mut effects);
    }
    let answers = effects.into_iter().filter_map(|effect| match effect {
        MembershipEffect::Send {
            gossip: Gossip::Rows { rows, .. },
            ..
        } => Catalog::decode(rows).ok(),
        _ => None,
    });
    let disks: Vec<DiskId> = answers.map(|rows| rows.disk(&node(3))).collect();
    assert_eq!(disks, [DiskId(4)]);
}

#[test]
fn a_founder_list_older_than_the_cluster_makes_nobody_a_member() {
    let (mut town, _) = with_one_removed();
    // Its folder was emptied, and its configuration still names the founders.
    town.names_of_disks.insert(node(3), DiskId(40));
    town.found(3, 4);
    town.run(10_000);
    assert_eq!(town.member_names(3), ["n0", "n1", "n2"]);
    assert!(!town.placement(3).nodes().contains(&node(3)));
    // It began as a member, so the folder counts as one of the past, and starts over when nothing is in it.
    assert!(departed(&town, 3, 3, 40));
    town.hand_over(3);
    town.run(10_000);
    town.all_agree();
    let join = Wish::Join(BTreeSet::from([node(3)]));
    town.commit(0, &join).expect("with an empty disk");
    town.run(20_000);
    assert_eq!(town.member_names(0), ["n0", "n1", "n2", "n3"]);
}

#[test]
fn a_node_that_leaves_alive_departs_when_it_is_empty_or_when_most_members_miss_it() {
    for is_empty in [true, false] {
        let mut town = Town::of(5, 4);
        town.run(3_000);
        town.commit(0, &Wish::Leave([node(3)].into()))
            .expect("it may");
        town.run(20_000);
        assert!(town.placement(0).is_settled() && !town.placement(0).is_complete());
        assert!(!departed(&town, 0, 3, 4), "it still hands over");
        match is_empty {
            true => town.hand_over(3),
            false => drop(town.memberships.remove(&node(3))),
        }
        town.run(30_000);
        assert!(departed(&town, 0, 3, 4), "empty: {is_empty}");
        assert!(town.placement(0).is_complete());
        town.all_agree();
        if is_empty {
            let join = Wish::Join(BTreeSet::from([node(3)]));
            town.commit(0, &join).expect("its folder has started over");
        }
    }
}

/// Four founders. The last has left with disk 4, still had data to hand over, and was stopped and given the empty disk 40.
fn with_wiped_leaver(paused: bool) -> Town {
    let mut town = Town::of(5, 4);
    town.run(3_000);
    town.commit(0, &Wish::Leave([node(3)].into()))
        .expect("it may");
    town.run(20_000);
    let policy = MembershipPolicy {
        auto_join: false,
        paused,
        ..MembershipPolicy::default()
    };
    town.set_policy(0, policy);
    town.run(1_000);
    assert!(town.placement(0).is_draining(&node(3)));
    town.memberships.remove(&node(3));
    town.run(1_000);
    town.names_of_disks.insert(node(3), DiskId(40));
    town
}

#[test]
fn wiped_leaver_completes_the_departure_of_its_lost_disk_once_the_new_one_is_empty() {
    for is_founder in [true, false] {
        let mut town = with_wiped_leaver(false);
        if is_founder {
            town.found(3, 4);
        } else {
            town.arrive(3, Some(TOKEN));
        }
        town.run(30_000);
        // The new disk may have accepted writes before it heard of the change.
        assert!(town.placement(0).is_draining(&node(3)));
        assert!(town.memberships[&node(3)].has_left());

        town.hand_over(3);
        town.run(5_000);
        town.all_agree();
        assert!(town.placement(0).is_complete());
        assert!(departed(&town, 0, 3, 4) && departed(&town, 0, 3, 40));
        let join = Wish::Join(BTreeSet::from([node(3)]));
        town.commit(0, &join).expect("its folder has started over");
    }
}

#[test]
fn lost_disk_of_a_leaver_is_not_given_up_during_a_pause() {
    let mut town = with_wiped_leaver(true);
    town.found(3, 4);
    town.run(30_000);
    town.hand_over(3);
    town.run(5_000);
    assert!(!departed(&town, 0, 3, 4));

    town.set_policy(0, MembershipPolicy::default());
    town.run(5_000);
    town.hand_over(3);
    town.run(5_000);
    assert!(departed(&town, 0, 3, 4) && town.placement(0).is_complete());
}

#[test]
fn lost_disk_of_a_leaver_departs_when_its_node_joins_with_another() {
    // The pause keeps the new disk from continuing the departure, so it can join at once.
    let mut town = with_wiped_leaver(true);
    town.arrive(3, Some(TOKEN));
    town.run(5_000);
    let join = Wish::Join(BTreeSet::from([node(3)]));
    town.commit(0, &join).expect("with an empty disk");
    town.run(30_000);
    town.all_agree();
    assert!(town.placement(0).is_complete());
    assert!(departed(&town, 0, 3, 4) && !departed(&town, 0, 3, 40));
}
