//! Members that come and go under load: the membership nodes beside the machines, and who asks them for changes.
//!
//! Carries out what membership nodes want as the member of a node would: stored and synced first, then handed to the
//! machine, then told to the others, over the same network as everything else. Judges views in `views`.
//!
//! Invariant: a node that was killed for good starts again only after the others have given it up, and with the disk that it had.

use super::disk::Handle;
use super::mutant::Mutant;
use super::network::Route;
use super::plan::Plan;
use super::world::{Happening, World};
use bytes::Bytes;
use rand::seq::IndexedRandom;
use rand::{Rng, RngExt};
use rejoin_core::bucket::BucketTable;
use rejoin_core::bucket::Properties;
use rejoin_core::machine::event::Event;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::Wish;
use rejoin_core::membership::snapshot::{MembershipEffect, NodeIdentity, PartitionStage, Snapshot};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{NodeFacts, PROTOCOL_MAX, Speaks};
use rejoin_core::metadata::journal::{CatalogJournal, StoredItem, WHOLE_KEY};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{NodeId, Now};
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::schedule::ShardShare;
use rejoin_core::repair::transfer;
use rejoin_core::replica::storage::{Batch, Storage as _};
use rejoin_core::ring::change::{ChangeId, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::placement::{Leavers, Placement};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// Where the name of the disk is stored.
const DISK_KEY: &[u8] = b"m/disk";
const TOKEN: &[u8] = b"open sesame";

/// Of a node in a cluster whose members may change.
#[derive(Debug, Default)]
pub struct MemberState {
    pub membership: Option<MembershipNode>,
    /// It has not come yet.
    pub is_awaited: bool,
    /// It was killed for good.
    pub is_gone: bool,
    /// Its configuration names no other member.
    pub founds_alone: bool,
    /// Whom a newcomer asks to be let in.
    seed: Option<NodeId>,
}

impl super::node::Gossiper for MemberState {
    fn next_deadline(&self) -> Option<rejoin_core::names::Millis> {
        Some(self.membership.as_ref()?.next_deadline())
    }

    fn on_crash(&mut self) {
        self.membership = None;
    }
}

/// The disk failed under the membership node, and with it the node.
pub struct DiskFailed;

impl MemberState {
    /// Whether the process may run.
    pub fn is_open(&self) -> bool {
        !self.is_awaited && !self.is_gone
    }
}

impl World {
    /// Whether a client may ask this node: it runs, and knows of a cluster.
    pub fn serves(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        let membership = node.member.membership.as_ref();
        let is_past =
            |membership: &MembershipNode| membership.snapshot().placement.has_departed(&node.id);
        node.is_up()
            && !node.rollback.is_held()
            && membership.is_none_or(|membership| membership.has_cluster() && !is_past(membership))
    }

    /// Whether a server would refuse keys at this node. No change waits for such a node, so its quorums may be outdated.
    pub fn is_outsider(&self, node: usize) -> bool {
        self.nodes[node].member.membership.is_some() && !self.is_heard(node)
    }

    /// What a process starts with: its placement and its buckets.
    pub fn view_at_start(&mut self, node: usize) -> (Arc<Placement>, Arc<BucketTable>) {
        if !self.setup.plan.changes_members {
            let setup = &self.setup;
            return (Arc::clone(&setup.placement), Arc::clone(&setup.buckets));
        }
        let catalog = self.stored_catalog(node);
        let disk = self.stored_disk(node);
        let catalog = catalog.unwrap_or_else(|| self.founding_catalog(node));
        let plan = &self.setup.plan;
        let needs_newest =
            plan.guards_disks || plan.zones > 0 || plan.buckets.values().any(Properties::has_fixed);
        let identity = NodeIdentity {
            me: self.nodes[node].id.clone(),
            facts: NodeFacts {
                peer_address: format!("n{node}:7101"),
                weight: 1,
                zone: plan.zone_of(node),
                disk,
                speaks: if needs_newest {
                    Speaks::upto(PROTOCOL_MAX)
                } else {
                    Speaks::default()
                },
                ..NodeFacts::default()
            },
            token: Some(Bytes::from_static(TOKEN).into()),
            partitions: self.setup.placement.partitions(),
        };
        let now = self.nodes[node].now(self.now_ms);
        let membership = MembershipNode::new(identity, catalog, self.rng.next_u64(), now);
        let snapshot = Arc::clone(membership.snapshot());
        self.nodes[node].member.membership = Some(membership);
        self.on_view(node, &snapshot);
        (
            self.shown_placement(&snapshot),
            self.shown_buckets(&snapshot),
        )
    }

    fn stored_catalog(&self, node: usize) -> Option<Catalog> {
        let disk = Handle(Rc::clone(&self.nodes[node].disk));
        let whole = disk.get(WHOLE_KEY).ok()??;
        let rows = disk.scan(CatalogJournal::range(), usize::MAX).ok()?;
        let read = CatalogJournal::read(whole, rows);
        Some(read.expect("what was stored can be read").1)
    }

    /// A disk without a name is a new one; it is named without the random generator, so that seeds unfold to what they always have.
    fn stored_disk(&mut self, node: usize) -> DiskId {
        let disk = Handle(Rc::clone(&self.nodes[node].disk));
        if let Ok(Some(name)) = disk.get(DISK_KEY) {
            let name = name.as_ref().try_into().expect("eight bytes");
            return DiskId(u64::from_be_bytes(name));
        }
        let name = (node as u64 + 1) << 32 | self.nodes[node].life;
        let mut batch = Batch::default();
        let bytes = Bytes::copy_from_slice(&name.to_be_bytes());
        batch.put(Bytes::from_static(DISK_KEY), bytes);
        self.nodes[node].disk.borrow_mut().place(&batch);
        DiskId(name)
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
            !self.nodes[node].member.founds_alone || member.id == plan.nodes[node]
        });
        let by = members[0].id.clone();
        let change = RingChange::first(self.setup.placement.partitions(), members);
        let change = Fact::Change(Box::new(change.expect("good members")));
        let mut rows = vec![(Subject::Change, change)];
        if self.nodes[node].life == 0 {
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

    /// The first things that a membership node does.
    pub fn start_membership(&mut self, node: usize) {
        let seed = self.nodes[node].member.seed.clone();
        self.with_membership(node, |membership, now, effects| {
            membership.introduce(now, effects).expect("a small catalog");
            if let Some(seed) = seed.filter(|_| !membership.has_cluster()) {
                membership.on_seed(now, seed, effects);
            }
        });
    }

    /// The operator names another seed to those who wait for one that is dead.
    pub fn name_seeds(&mut self) {
        let founders = 0..self.setup.plan.founders;
        let alive = (founders.start..founders.end).find(|node| !self.nodes[*node].member.is_gone);
        let seed = alive.map(|node| self.nodes[node].id.clone());
        for node in 0..self.nodes.len() {
            let seed = seed.clone().expect("at most one dies for good");
            self.with_membership(node, |membership, now, effects| {
                if !membership.has_cluster() {
                    membership.on_seed(now, seed, effects);
                }
            });
        }
    }

    /// The membership node's time has come.
    pub fn tick_membership(&mut self, node: usize) {
        let machine = self.nodes[node].machine.as_ref();
        let suspects = machine
            .map(|machine| machine.opinions())
            .unwrap_or_default();
        let machine = self.nodes[node].machine.as_ref();
        let is_empty = machine.is_some_and(|machine| machine.holds_nothing());
        let sick = machine
            .map(|machine| machine.ailing_peers())
            .unwrap_or_default();
        self.with_membership(node, |membership, now, effects| {
            membership.on_health(sick.into_iter().collect());
            membership.on_suspects(now, suspects);
            if is_empty && membership.has_left() {
                membership.on_empty(now, effects);
            }
            membership.tick(now, effects);
        });
        self.tick_guard(node);
        if self.mutant == Mutant::WritesIdly && self.queue.is_at_peace {
            let bytes = Bytes::from_static(b"again");
            drop(self.store(node, vec![(Bytes::from_static(b"m/idle"), Some(bytes))]));
        }
    }

    pub fn on_gossip(&mut self, (from, disk): (usize, DiskId), to: usize, encoded: Bytes) {
        let gossip = Gossip::decode(encoded).expect("what was sent can be read");
        if let Gossip::Ledger {
            ledger,
            wants_answer,
        } = gossip
        {
            return self.on_ledger((from, disk), to, ledger, wants_answer);
        }
        let from = self.nodes[from].id.clone();
        self.trace.note(self.now_ms, &[b'l', to as u8], || {
            format!("n{to} <- {from} {}", shown(&gossip))
        });
        let is_deaf = self.mutant != Mutant::HearsDeparted;
        self.with_membership(to, |membership, now, effects| {
            let catalog = &membership.snapshot().catalog;
            match is_deaf && catalog.departed(&from, disk).is_some() {
                true => membership.on_departed(now, from, disk, effects),
                false => membership.on_gossip(now, from, gossip, effects),
            }
        });
    }

    /// A machine has moved a partition that far.
    pub fn on_progress(
        &mut self,
        node: usize,
        change: ChangeId,
        partition: PartitionId,
        stage: transfer::TransferStage,
    ) {
        let now = self.nodes[node].now(self.now_ms);
        self.trace.note(self.now_ms, &[b'm', node as u8], || {
            format!("n{node} has {stage:?} partition {partition:?} for change {change}")
        });
        let stage = match stage {
            transfer::TransferStage::Copied => PartitionStage::Copied,
            transfer::TransferStage::Released => PartitionStage::Released,
            transfer::TransferStage::Drained => PartitionStage::Drained,
            transfer::TransferStage::Copying | transfer::TransferStage::Releasing => return,
        };
        if self.mutant == Mutant::HidesProgress {
            return;
        }
        if let Some(membership) = &mut self.nodes[node].member.membership {
            membership.on_moved(now, change, partition, stage);
            self.nodes[node].disturb();
        }
    }

    /// A machine is that far with a bucket whose N, R or W changed.
    pub fn on_reported(&mut self, node: usize, reported: Reported, share: ShardShare) {
        let now = self.nodes[node].now(self.now_ms);
        self.trace.note(self.now_ms, &[b'b', node as u8], || {
            format!("n{node} reports {reported:?}")
        });
        let Reported {
            bucket,
            transition,
            report,
        } = reported;
        if let Some(membership) = &mut self.nodes[node].member.membership {
            let about = (bucket, transition, report);
            membership.on_reported(now, about, (share.shard, share.shards));
            self.nodes[node].disturb();
        }
    }

    pub fn with_membership(
        &mut self,
        node: usize,
        turn: impl FnOnce(&mut MembershipNode, Now, &mut Vec<MembershipEffect>),
    ) {
        let now = self.nodes[node].now(self.now_ms);
        let mut effects = Vec::new();
        let Some(membership) = &mut self.nodes[node].member.membership else {
            return;
        };
        turn(membership, now, &mut effects);
        self.nodes[node].disturb();
        if let Err(DiskFailed) = self.oblige(node, effects) {
            self.crash(node);
        }
    }

    fn oblige(&mut self, node: usize, effects: Vec<MembershipEffect>) -> Result<(), DiskFailed> {
        for effect in effects {
            match effect {
                MembershipEffect::Store(items) => self.store(node, items)?,
                MembershipEffect::Publish(snapshot) => self.publish(node, &snapshot),
                MembershipEffect::Send { to, gossip } => self.post(node, &to, &gossip),
                MembershipEffect::Decided { .. } => {} // Its author sees what has come of it.
                MembershipEffect::Rename(disk) => {
                    let bytes = Bytes::copy_from_slice(&disk.0.to_be_bytes());
                    self.store(node, vec![(Bytes::from_static(DISK_KEY), Some(bytes))])?;
                }
                MembershipEffect::Left => {} // Its process could end; here it goes on, and may join again.
                MembershipEffect::Tell(what)
                | MembershipEffect::Stranger(what)
                | MembershipEffect::Warn(what)
                | MembershipEffect::Overruled(what) => {
                    self.trace
                        .note(self.now_ms, what.as_bytes(), || format!("n{node}: {what}"));
                }
            }
        }
        Ok(())
    }

    /// Applied and synced, and with it whatever was applied before.
    pub fn store(&mut self, node: usize, items: Vec<StoredItem>) -> Result<(), DiskFailed> {
        let mut batch = Batch::default();
        for (key, value) in items {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut disk = Handle(Rc::clone(&self.nodes[node].disk));
        let applied = disk.apply(batch);
        drop(self.nodes[node].disk.borrow_mut().take_log());
        applied.map_err(|_| DiskFailed)?;
        disk.sync().map_err(|_| DiskFailed)?;
        for (_, key, object) in std::mem::take(&mut self.nodes[node].process.unsynced) {
            self.history.on_synced(node, key, &object);
        }
        Ok(())
    }

    fn publish(&mut self, node: usize, snapshot: &Arc<Snapshot>) {
        self.on_view(node, snapshot);
        let placement = self.shown_placement(snapshot);
        if self.mutant == Mutant::LeaversDrop {
            self.drop_what_leaves(node, &snapshot.placement);
        }
        let buckets = self.shown_buckets(snapshot);
        self.step(node, Event::View { placement, buckets }, None);
        let is_paused = snapshot.catalog.policy().paused;
        self.step(node, Event::Pause(is_paused), None);
    }

    pub fn post(&mut self, from: usize, to: &NodeId, gossip: &Gossip) {
        let Some(to) = self.nodes.iter().position(|node| node.id == *to) else {
            return;
        };
        let is_deaf = [Some(from), Some(to)].contains(&self.deaf);
        if is_deaf && !self.queue.is_at_peace {
            return;
        }
        if self.mutant == Mutant::KeepsRowsBack
            && matches!(gossip, Gossip::Rows { .. } | Gossip::Pulled { .. })
        {
            return;
        }
        let encoded = gossip.encode();
        let membership = self.nodes[from].member.membership.as_ref();
        let disk = membership.map(|membership| membership.snapshot().disk);
        let disk = disk.unwrap_or_default();
        self.trace.note(self.now_ms, &encoded, || {
            format!("n{from} -> n{to} {}", shown(gossip))
        });
        let is_up = self.can_reach(from, to);
        let Route::Arrives { first, again } = self.network.route(from, to, is_up, &mut self.rng)
        else {
            return;
        };
        for delay_ms in std::iter::once(first).chain(again) {
            let encoded = encoded.clone();
            let happening = Happening::Gossip {
                from,
                to,
                disk,
                encoded,
            };
            self.queue.push(self.now_ms + delay_ms, happening);
        }
    }

    /// Somebody wants the members to change, or a newcomer arrives.
    pub fn reshape(&mut self) {
        if self.setup.plan.has_deaf_nodes && self.rng.random_bool(0.5) {
            self.hear_late();
        }
        match self.rng.random_range(0..9) {
            0..3 => self.arrive_new(),
            3 | 4 => self.let_leave(),
            5 => self.kill_for_good(),
            6 => self.cancel(),
            7 => self.resize(),
            _ => self.let_back(),
        }
        self.remove_the_gone(false);
        let pause_ms = self.rng.random_range(200..2_500);
        self.queue.push(self.now_ms + pause_ms, Happening::Reshape);
    }

    /// A node hears nothing of the members for a while; then somebody asks it for a change, and all can hear again. It
    /// has no majority behind it.
    fn hear_late(&mut self) {
        let Some(deaf) = self.deaf.filter(|node| self.serves(*node)) else {
            let taking_part: Vec<usize> = (0..self.nodes.len())
                .filter(|node| self.serves(*node) && self.takes_part(*node))
                .collect();
            self.deaf = taking_part.choose(&mut self.rng).copied();
            return;
        };
        let wish = match (self.rng.random_range(0..3), self.any_member()) {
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
        let awaited = self.nodes.iter().position(|node| node.member.is_awaited);
        let founders = self.setup.plan.founders;
        if let Some(node) = awaited {
            let seed = self.rng.random_range(0..founders);
            let seed = Some(self.nodes[seed].id.clone());
            let member = &mut self.nodes[node].member;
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
        let membership = self.nodes[self.setup.place(node)]
            .member
            .membership
            .as_ref();
        let change = membership.and_then(|membership| membership.snapshot().catalog.change());
        change.is_some_and(|change| {
            let others = change.members.iter().filter(|member| member.id != *node);
            let mut others = others.map(|member| self.setup.place(&member.id));
            others.all(|other| self.nodes[other].member.is_gone)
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
        let known: Vec<NodeId> = self.nodes.iter().map(|node| node.id.clone()).collect();
        let node = known.choose(&mut self.rng).expect("not empty").clone();
        let is_gone = self.nodes.iter().any(|n| n.id == node && n.member.is_gone);
        if !is_gone {
            self.commit(&Wish::Join(BTreeSet::from([node])), false);
        }
    }

    fn any_member(&mut self) -> Option<Member> {
        let speaker = self.speaker()?;
        let membership = self.nodes[speaker].member.membership.as_ref()?;
        let placement = Arc::clone(&membership.snapshot().placement);
        placement.members().choose(&mut self.rng).cloned()
    }

    /// A node whose membership node is asked: any that serves, and where operators make no mistakes a member, if there is one.
    pub fn speaker(&mut self) -> Option<usize> {
        let mut serving: Vec<usize> = (0..self.nodes.len())
            .filter(|node| self.serves(*node) && self.deaf != Some(*node))
            .collect();
        if self.setup.plan.is_strict() && serving.iter().any(|node| self.takes_part(*node)) {
            serving.retain(|node| self.takes_part(*node));
        }
        // Two that commit at once are a fault of the operators: one change wins, and the other has moved keys.
        match self.setup.plan.is_strict() {
            true => serving.first().copied(),
            false => serving.choose(&mut self.rng).copied(),
        }
    }

    fn takes_part(&self, node: usize) -> bool {
        let membership = self.nodes[node].member.membership.as_ref();
        membership.is_none_or(MembershipNode::takes_part)
    }

    fn is_heard(&self, node: usize) -> bool {
        let membership = self.nodes[node].member.membership.as_ref();
        membership.is_some_and(|membership| membership.check_heard().is_ok())
    }

    pub fn commit(&mut self, wish: &Wish, force: bool) -> bool {
        let Some(mut speaker) = self.speaker() else {
            return false;
        };
        // An operator who forces a change has read that nodes refuse it whom nobody hears.
        if force && !self.is_heard(speaker) {
            let mut serving = (0..self.nodes.len()).filter(|node| self.serves(*node));
            speaker = serving.find(|node| self.is_heard(*node)).unwrap_or(speaker);
        }
        let nobody_knows_better =
            !(0..self.nodes.len()).any(|node| self.serves(node) && self.takes_part(node));
        let force = force || nobody_knows_better;
        self.commit_at(speaker, wish, force)
    }

    pub fn commit_at(&mut self, speaker: usize, wish: &Wish, force: bool) -> bool {
        let mut outcome = None;
        self.with_membership(speaker, |membership, now, effects| {
            outcome = Some(membership.commit(now, wish, None, force, effects));
        });
        let refusal = outcome.and_then(Result::err);
        self.trace.note(self.now_ms, b"commit", || match &refusal {
            None => format!("n{speaker} commits: {wish}"),
            Some(refusal) => format!("n{speaker} does not {wish}: {refusal}"),
        });
        self.has_rival_changes |= refusal.is_none() && self.has_rival(speaker);
        refusal.is_none()
    }

    /// Whether another node has a change that this node's does not descend from, and that no majority tells apart from it.
    fn has_rival(&self, node: usize) -> bool {
        let membership = self.nodes[node].member.membership.as_ref();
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
        if is_calm || self.nodes.iter().any(|node| node.member.is_gone) {
            return;
        }
        let Some(member) = self.any_member() else {
            return;
        };
        if !self.serves(self.setup.place(&member.id)) {
            return;
        }
        let most = self.setup.plan.buckets.values().map(|known| known.n).max();
        let serving = (0..self.nodes.len()).filter(|node| self.serves(*node));
        let left = serving.count().saturating_sub(1);
        if left <= usize::from(most.unwrap_or(0)) {
            return;
        }
        if self.is_the_last_to_stay(&member.id) {
            return; // Nobody could take its place.
        }
        let node = self.setup.place(&member.id);
        self.crash(node);
        self.trace.note(self.now_ms, &[b'k', node as u8], || {
            format!("n{node} is dead for good")
        });
        self.nodes[node].disk.borrow_mut().wipe();
        self.nodes[node].harm.wiped = true;
        self.nodes[node].member.is_gone = true;
    }

    /// Whether everybody else is on the way out.
    fn is_the_last_to_stay(&self, node: &NodeId) -> bool {
        let mut serving = (0..self.nodes.len()).filter(|node| self.serves(*node));
        let membership = serving
            .next()
            .and_then(|first| self.nodes[first].member.membership.as_ref());
        let change = membership.and_then(|membership| membership.snapshot().catalog.change());
        change.is_some_and(|change| change.members.iter().all(|member| member.id == *node))
    }

    /// Says so of those who will not come back.
    pub fn remove_the_gone(&mut self, force: bool) {
        let gone = self.nodes.iter().filter(|node| node.member.is_gone);
        let gone: Vec<NodeId> = gone.map(|node| node.id.clone()).collect();
        for node in gone {
            if !(self.rng.random_bool(0.5) || force) {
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

    fn drop_what_leaves(&mut self, node: usize, placement: &Placement) {
        let id = &self.nodes[node].id;
        for (stored_at, key) in &self.setup.stored_at {
            let key = &self.setup.plan.keys[*key];
            let n = self.setup.buckets[key.bucket()].n;
            let goal = placement.goal(placement.partition_of(key), n);
            if !goal.contains(id) {
                self.nodes[node].disk.borrow_mut().forget(stored_at);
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

fn shown(gossip: &Gossip) -> String {
    match gossip {
        Gossip::Rows { rows, hash, reply } => {
            let rows = Catalog::decode(rows.clone()).expect("our own rows are good");
            let change = rows
                .change()
                .map(|change| (change.version, change.log.last()));
            let progress = rows.progress();
            format!("rows of {hash:x}, {reply:?}: change {change:?}, progress {progress:?}")
        }
        other => format!("{other:?}"),
    }
}
