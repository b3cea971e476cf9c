//! Members that come and go under load: what their configurations say, and who asks them for changes.
//!
//! Judges views in `views`.
//!
//! Invariant: a node that was killed for good starts again only after the others have given it up, and with the disk that it had.

use super::mutant::Mutant;
use super::plan::Plan;
use super::world::{Cue, World};
use rand::RngExt;
use rand::seq::IndexedRandom;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::Wish;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::ring::change::RingChange;
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::{Leavers, Placement};
use rejoin_sim::gossip::Configuration;
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::scenario::View;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Of a node in a cluster whose members may change.
#[derive(Debug, Default)]
pub struct MemberState {
    /// It has not come yet.
    pub is_awaited: bool,
    /// It was killed for good.
    pub is_gone: bool,
    /// Its configuration names no other member.
    pub founds_alone: bool,
    /// Whom a newcomer asks to be let in.
    pub seed: Option<NodeId>,
}

impl MemberState {
    /// Whether the process may run.
    pub fn is_open(&self) -> bool {
        !self.is_awaited && !self.is_gone
    }
}

impl World {
    /// Whether a client may ask this node: it runs, and knows of a cluster.
    pub fn serves(&self, node: usize) -> bool {
        let node = &self.cluster.nodes[node];
        let membership = node.membership.as_ref();
        let is_past =
            |membership: &MembershipNode| membership.snapshot().placement.has_departed(&node.id);
        node.is_up()
            && !node.notes.rollback.is_held()
            && membership.is_none_or(|membership| membership.has_cluster() && !is_past(membership))
    }

    /// Whether a server would refuse keys at this node. No change waits for such a node, so its quorums may be outdated.
    pub fn is_outsider(&self, node: usize) -> bool {
        self.cluster.nodes[node].membership.is_some() && !self.is_heard(node)
    }

    /// What a process starts with: its placement and its buckets.
    pub fn view_at_start(&mut self, node: usize) -> View {
        if !self.setup.plan.changes_members {
            let setup = &self.setup;
            return (Arc::clone(&setup.placement), Arc::clone(&setup.buckets));
        }
        let plan = &self.setup.plan;
        let configuration = Configuration {
            zone: plan.zone_of(node),
            partitions: self.setup.placement.partitions(),
            founding: self.founding_catalog(node),
        };
        self.open_membership(node, configuration)
    }

    /// The same on all founders. A founder that lost its disk has only what its configuration says.
    fn founding_catalog(&self, node: usize) -> Catalog {
        let plan = &self.setup.plan;
        let mut catalog = Catalog::default();
        if node >= plan.founders {
            return catalog;
        }
        let mut members = founders(plan);
        members.retain(|member| {
            !self.cluster.nodes[node].notes.member.founds_alone || member.id == plan.nodes[node]
        });
        let by = members[0].id.clone();
        let change = RingChange::first(self.setup.placement.partitions(), members);
        let change = Fact::Change(Box::new(change.expect("good members")));
        let mut rows = vec![(Subject::Change, change)];
        if self.cluster.nodes[node].life == 0 {
            let buckets = plan.buckets.iter();
            rows.extend(buckets.map(|(name, properties)| {
                (
                    Subject::Bucket(name.of(0)),
                    Fact::Bucket(properties.clone()),
                )
            }));
        }
        for (subject, fact) in rows {
            catalog
                .edit(subject, fact, by.clone())
                .expect("a small catalog");
        }
        catalog
    }

    /// The operator names another seed to those who wait for one that is dead.
    pub fn name_seeds(&mut self) {
        let founders = 0..self.setup.plan.founders;
        let alive = (founders.start..founders.end)
            .find(|node| !self.cluster.nodes[*node].notes.member.is_gone);
        let seed = alive.map(|node| self.cluster.nodes[node].id.clone());
        for node in 0..self.cluster.nodes.len() {
            let seed = seed.clone().expect("at most one dies for good");
            self.with_membership(node, |membership, now, effects| {
                if !membership.has_cluster() {
                    membership.on_seed(now, seed, effects);
                }
            });
        }
    }

    /// Somebody wants the members to change, or a newcomer arrives.
    pub fn reshape(&mut self) {
        if self.setup.plan.has_deaf_nodes && self.cluster.rng.random_bool(0.5) {
            self.hear_late();
        }
        match self.cluster.rng.random_range(0..9) {
            0..3 => self.arrive_new(),
            3 | 4 => self.let_leave(),
            5 => self.kill_for_good(),
            6 => self.cancel(),
            7 => self.resize(),
            _ => self.let_back(),
        }
        self.remove_the_gone(false);
        let pause_ms = self.cluster.rng.random_range(200..2_500);
        self.cluster.cue(pause_ms, Cue::Reshape);
    }

    /// A node hears nothing of the members for a while; then somebody asks it for a change, and all can hear again. It
    /// has no majority behind it.
    fn hear_late(&mut self) {
        let Some(deaf) = self.deaf.filter(|node| self.serves(*node)) else {
            let taking_part: Vec<usize> = (0..self.cluster.nodes.len())
                .filter(|node| self.serves(*node) && self.takes_part(*node))
                .collect();
            self.deaf = taking_part.choose(&mut self.cluster.rng).copied();
            return;
        };
        let wish = match (self.cluster.rng.random_range(0..3), self.any_member()) {
            (0, Some(member)) if !self.is_the_last_alive(&member.id) => {
                Wish::Leave([member.id].into())
            }
            (1, Some(member)) => resized(&member),
            _ => Wish::Cancel,
        };
        self.commit_at(deaf, &wish, true);
        self.deaf = None;
    }

    fn arrive_new(&mut self) {
        let awaited = self
            .cluster
            .nodes
            .iter()
            .position(|node| node.notes.member.is_awaited);
        let founders = self.setup.plan.founders;
        if let Some(node) = awaited {
            let seed = self.cluster.rng.random_range(0..founders);
            let seed = Some(self.cluster.nodes[seed].id.clone());
            let member = &mut self.cluster.nodes[node].notes.member;
            (member.is_awaited, member.seed) = (false, seed);
            self.start(node);
        }
    }

    fn let_leave(&mut self) {
        let member = self.any_member().filter(|member| {
            let plan = &self.setup.plan;
            !(plan.asks_one_zone && plan.is_asked(self.setup.place(&member.id)))
        });
        if let Some(member) = member.filter(|member| !self.is_the_last_alive(&member.id)) {
            self.commit(&Wish::Leave([member.id].into()), false);
        }
    }

    /// Whether all other members are dead for good: without a majority the last one cannot leave, and here nobody asks for
    /// one.
    fn is_the_last_alive(&self, node: &NodeId) -> bool {
        let membership = self.cluster.nodes[self.setup.place(node)]
            .membership
            .as_ref();
        let change = membership.and_then(|membership| membership.snapshot().catalog.change());
        change.is_some_and(|change| {
            let others = change.members.iter().filter(|member| member.id != *node);
            let mut others = others.map(|member| self.setup.place(&member.id));
            others.all(|other| self.cluster.nodes[other].notes.member.is_gone)
        })
    }

    fn cancel(&mut self) {
        self.commit(&Wish::Cancel, false);
    }

    fn resize(&mut self) {
        if let Some(member) = self.any_member() {
            self.commit(&resized(&member), false);
        }
    }

    /// A node that has left, or was not let in by the policy.
    fn let_back(&mut self) {
        let known: Vec<NodeId> = self
            .cluster
            .nodes
            .iter()
            .map(|node| node.id.clone())
            .collect();
        let node = known
            .choose(&mut self.cluster.rng)
            .expect("not empty")
            .clone();
        let is_gone = self
            .cluster
            .nodes
            .iter()
            .any(|n| n.id == node && n.notes.member.is_gone);
        if !is_gone {
            self.commit(&Wish::Join(BTreeSet::from([node])), false);
        }
    }

    fn any_member(&mut self) -> Option<Member> {
        let speaker = self.speaker()?;
        let membership = self.cluster.nodes[speaker].membership.as_ref()?;
        let placement = Arc::clone(&membership.snapshot().placement);
        placement.members().choose(&mut self.cluster.rng).cloned()
    }

    /// A node whose membership node is asked: any that serves, and where operators make no mistakes a member, if there is one.
    pub fn speaker(&mut self) -> Option<usize> {
        let mut serving: Vec<usize> = (0..self.cluster.nodes.len())
            .filter(|node| self.serves(*node) && self.deaf != Some(*node))
            .collect();
        if self.setup.plan.is_strict() && serving.iter().any(|node| self.takes_part(*node)) {
            serving.retain(|node| self.takes_part(*node));
        }
        // Two that commit at once are a fault of the operators: one change wins, and the other has moved keys.
        match self.setup.plan.is_strict() {
            true => serving.first().copied(),
            false => serving.choose(&mut self.cluster.rng).copied(),
        }
    }

    fn takes_part(&self, node: usize) -> bool {
        let membership = self.cluster.nodes[node].membership.as_ref();
        membership.is_none_or(MembershipNode::takes_part)
    }

    fn is_heard(&self, node: usize) -> bool {
        let membership = self.cluster.nodes[node].membership.as_ref();
        membership.is_some_and(|membership| membership.check_heard().is_ok())
    }

    pub fn commit(&mut self, wish: &Wish, force: bool) -> bool {
        let Some(mut speaker) = self.speaker() else {
            return false;
        };
        // An operator who forces a change has read that nodes refuse it whom nobody hears.
        if force && !self.is_heard(speaker) {
            let mut serving = (0..self.cluster.nodes.len()).filter(|node| self.serves(*node));
            speaker = serving.find(|node| self.is_heard(*node)).unwrap_or(speaker);
        }
        let nobody_knows_better =
            !(0..self.cluster.nodes.len()).any(|node| self.serves(node) && self.takes_part(node));
        let force = force || nobody_knows_better;
        self.commit_at(speaker, wish, force)
    }

    pub fn commit_at(&mut self, speaker: usize, wish: &Wish, force: bool) -> bool {
        let mut outcome = None;
        self.with_membership(speaker, |membership, now, effects| {
            outcome = Some(membership.commit(now, wish, None, force, effects));
        });
        let refusal = outcome.and_then(Result::err);
        self.cluster
            .trace
            .note(self.cluster.now_ms, b"commit", || match &refusal {
                None => format!("n{speaker} commits: {wish}"),
                Some(refusal) => format!("n{speaker} does not {wish}: {refusal}"),
            });
        self.has_rival_changes |= refusal.is_none() && self.has_rival(speaker);
        refusal.is_none()
    }

    /// Whether another node has a change that this node's does not descend from, and that no majority tells apart from it.
    fn has_rival(&self, node: usize) -> bool {
        let membership = self.cluster.nodes[node].membership.as_ref();
        let Some(own) = membership.and_then(|membership| membership.snapshot().catalog.change())
        else {
            return false;
        };
        let all = self
            .memberships()
            .filter_map(|membership| membership.snapshot().catalog.change());
        let mut level = all.filter(|other| other.mandates == own.mandates && *other != own);
        level.any(|other| !own.ancestors.contains(&other.id()))
    }

    /// A member dies, disk and all. At most one in a run, and only where the others can do without.
    fn kill_for_good(&mut self) {
        let is_calm = self.setup.plan.faults.is_empty();
        if is_calm
            || self
                .cluster
                .nodes
                .iter()
                .any(|node| node.notes.member.is_gone)
        {
            return;
        }
        let Some(member) = self.any_member() else {
            return;
        };
        if !self.serves(self.setup.place(&member.id)) {
            return;
        }
        let most = self.setup.plan.buckets.values().map(|known| known.n).max();
        let serving = (0..self.cluster.nodes.len()).filter(|node| self.serves(*node));
        let left = serving.count().saturating_sub(1);
        if left <= usize::from(most.unwrap_or(0)) {
            return;
        }
        if self.is_the_last_to_stay(&member.id) {
            return; // Nobody could take its place.
        }
        let node = self.setup.place(&member.id);
        self.crash(node);
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'k', node as u8], || {
                format!("n{node} is dead for good")
            });
        self.cluster.nodes[node].disk.borrow_mut().wipe();
        self.cluster.nodes[node].notes.harm.wiped = true;
        self.cluster.nodes[node].notes.member.is_gone = true;
    }

    /// Whether everybody else is on the way out.
    fn is_the_last_to_stay(&self, node: &NodeId) -> bool {
        let mut serving = (0..self.cluster.nodes.len()).filter(|node| self.serves(*node));
        let membership = serving
            .next()
            .and_then(|first| self.cluster.nodes[first].membership.as_ref());
        let change = membership.and_then(|membership| membership.snapshot().catalog.change());
        change.is_some_and(|change| change.members.iter().all(|member| member.id == *node))
    }

    /// Says so of those who will not come back.
    pub fn remove_the_gone(&mut self, force: bool) {
        let gone = self
            .cluster
            .nodes
            .iter()
            .filter(|node| node.notes.member.is_gone);
        let gone: Vec<NodeId> = gone.map(|node| node.id.clone()).collect();
        for node in gone {
            if !(self.cluster.rng.random_bool(0.5) || force) {
                continue;
            }
            let wish = match self.is_the_last_to_stay(&node) {
                true => Wish::Cancel,
                false => Wish::Remove([node].into()),
            };
            self.commit(&wish, force);
        }
    }

    /// What the machine is told of a view; the view itself, unless a mutant says otherwise.
    pub fn shown_placement(&self, snapshot: &Snapshot) -> Arc<Placement> {
        let change = snapshot.catalog.change();
        match (self.mutant, change) {
            (Mutant::CountsPending, Some(change)) => Arc::new(super::views::switched(change)),
            (Mutant::ForgetsPrimaries, Some(change)) => Arc::new(super::views::forgetful(change)),
            (Mutant::TrustsEmptyDisks, _) => {
                Arc::new(Placement::clone(&snapshot.placement).with_refills(Default::default()))
            }
            (Mutant::HearsDeparted, Some(_)) => {
                let placement = Placement::clone(&snapshot.placement);
                Arc::new(placement.with_leavers(Leavers::default()))
            }
            _ => Arc::clone(&snapshot.placement),
        }
    }

    pub fn drop_what_leaves(&mut self, node: usize, placement: &Placement) {
        let id = &self.cluster.nodes[node].id;
        for (stored_at, key) in &self.setup.stored_at {
            let key = &self.setup.plan.keys[*key];
            let n = self.setup.buckets[key.bucket()].n;
            let goal = placement.goal(placement.partition_of(key), n);
            if !goal.contains(id) {
                self.cluster.nodes[node].disk.borrow_mut().forget(stored_at);
            }
        }
    }
}

/// Those that the cluster was created with.
pub fn founders(plan: &Plan) -> Vec<Member> {
    let founders = plan.nodes[..plan.founders].iter();
    founders
        .enumerate()
        .map(|(node, id)| Member {
            zone: plan.zone_of(node),
            ..Member::new(id.clone())
        })
        .collect()
}

pub fn partitions(plan: &Plan) -> Partitions {
    Partitions::new(plan.partitions).expect("in bounds")
}

/// Light members become heavy, and heavy ones light.
fn resized(member: &Member) -> Wish {
    Wish::Resize {
        node: member.id.clone(),
        weight: Some(3 - member.weight.min(2)),
        zone: None,
    }
}
