//! The one place where the components of a shard ask what a node can do, be it this one or a peer (invariant 19).

use super::ShardContext;
use super::peer_state::PeerState;
use crate::health::{Ability, Ailment, Health};
use crate::limits::disk::SPARE_PER_HINT_BYTE;
use crate::machine::message::Message;
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;

impl ShardContext {
    /// Begins a step, which may bring a read that has failed.
    pub fn check_vitals(&mut self, has_read_failed: bool) {
        let now = self.now.monotonic;
        if self
            .peers
            .reports
            .ailing(now)
            .any(|(_, health)| health.lacks_room())
        {
            self.vitals.on_hints_held_up(now);
        }
        self.vitals.on_time(self.store.room(), now);
        if has_read_failed || self.store.disk().stalls_at().is_some_and(|at| at <= now) {
            self.vitals.on_sign(Ailment::FailingReads, now);
        }
    }

    /// This shard's own health.
    pub fn health(&self) -> Health {
        let others = [
            self.store.has_damage().then_some(Ailment::Damaged),
            self.is_crowded().then_some(Ailment::Crowded),
        ];
        let others = others.into_iter().flatten().collect();
        self.vitals.health(self.store.room()).and(others)
    }

    /// A sick shard says so to a peer that asks it anything. A probe gets that answer anyway.
    pub fn tell_health(&mut self, peer: &NodeId, message: &Message) {
        let request_id = message.request_id();
        let health = self.health();
        let is_probe = matches!(message, Message::Ping { .. });
        if health.is_sound() || !(is_probe || message.place().is_some()) {
            return;
        }
        if self.vitals.tells(peer, request_id, self.now.monotonic) && !is_probe {
            self.outbox
                .send(peer.clone(), Message::Pong { request_id, health });
        }
    }

    /// Tells the peers that know of an ailment, so that they use new room at once, and those that wait for the disk.
    pub fn tell_new_health(&mut self) {
        for (peer, request_id) in self
            .disk_queue
            .askers()
            .filter(|(peer, _)| *peer != self.view.me())
        {
            self.vitals.tells(peer, request_id, self.now.monotonic);
        }
        let health = self.health();
        for (peer, request_id) in self.vitals.told(self.now.monotonic) {
            self.outbox.send(peer, Message::Pong { request_id, health });
        }
    }

    pub fn health_of(&self, node: &NodeId) -> Health {
        if node == self.view.me() {
            self.health()
        } else {
            self.peers.reports.of(node, self.now.monotonic)
        }
    }

    /// Whether a node is up, and fit for some work.
    pub fn can(&self, node: &NodeId, ability: Ability) -> bool {
        self.peers.state(node) != PeerState::Down && self.health_of(node).can(ability)
    }

    /// The node that does the upkeep which one of these has to do: the first healthy one, or else the least sick.
    pub fn first_fit<'a>(&self, nodes: &'a [NodeId]) -> Option<&'a NodeId> {
        let up = nodes
            .iter()
            .filter(|node| self.peers.state(node) != PeerState::Down);
        up.min_by_key(|node| {
            let health = self.health_of(node);
            let cannot =
                [Ability::Upkeep, Ability::Delete, Ability::Read].map(|work| !health.can(work));
            (health.has(Ailment::Full), cannot)
        })
    }

    /// The sick nodes whose health is such.
    pub fn nodes_that(&self, test: impl Fn(Health) -> bool) -> Vec<NodeId> {
        let peers = self.peers.reports.ailing(self.now.monotonic);
        let all = peers.chain([(self.view.me(), self.health())]);
        all.filter(|(_, health)| test(*health))
            .map(|(node, _)| node.clone())
            .collect()
    }

    /// Whether fallbacks may hold acknowledged writes that this shard, or the owner that it has a partition from, could not take.
    pub fn is_behind(&self, partition: PartitionId) -> bool {
        self.vitals.is_behind(self.store.room(), self.now.monotonic)
            || self.vitals.has_inherited_gaps(partition)
    }

    /// What this node tells a peer that compares a partition with it. A copy of a replica with gaps has them too.
    pub fn holding(&self, partition: PartitionId, n: Replicas) -> Holding {
        let own = if self.has_damage_in(partition, n) {
            Holding::Emptied
        } else if self.vitals.is_behind(self.store.room(), self.now.monotonic) {
            Holding::Behind
        } else {
            Holding::Whole
        };
        own.max(self.view.holding(partition, n))
    }

    /// A record whose name is damaged does not count, because nothing could mend it.
    pub fn has_damage_in(&self, partition: PartitionId, n: Replicas) -> bool {
        let damage = self.store.damage();
        damage.any_in(partition, |key| {
            self.view.n_of(key) == Some(n) && self.view.partition_of(key) == partition
        })
    }

    /// This node has become a copy of another's partition.
    pub fn on_copied_from(&mut self, source: &NodeId, partition: PartitionId) {
        if self.health_of(source).lacks_room() {
            self.vitals.inherit_gaps(partition, self.now.monotonic);
        }
    }

    /// Has the owners of a partition say whether they are sick.
    pub fn probe_owners(&mut self, partition: PartitionId, n: Replicas) {
        for node in self.view.placement().primaries(partition, n) {
            let request_id = self.in_flight.next_id();
            self.outbox.send(node, Message::Ping { request_id });
        }
    }

    pub fn is_crowded(&self) -> bool {
        self.has_less_spare_than(SPARE_PER_HINT_BYTE)
    }

    /// Whether this shard's part of the free space is less than so many times its hints.
    pub fn has_less_spare_than(&self, times_hints: u64) -> bool {
        let shards = self.view.settings().share.shards as u64;
        let wanted = self.store.hint_index().total().bytes as u64 * times_hints * shards;
        self.vitals
            .disk
            .spare_bytes
            .is_some_and(|spare| spare < wanted)
    }
}
