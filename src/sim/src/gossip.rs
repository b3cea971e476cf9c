//! The real membership nodes beside the machines, in a cluster that gossips.
//!
//! Carries out their effects as the server does: stored and synced first, then handed to the machine, then told to the
//! others, over the same network as everything else.
//!
//! Invariant: a membership node starts from what its own disk has, or else from its configuration.

use crate::agenda::Happening;
use crate::disk::Handle;
use crate::effects::step;
use crate::network::Route;
use crate::scenario::{Scenario, View};
use bytes::Bytes;
use rand::Rng as _;
use rejoin_core::machine::event::Event;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::snapshot::{MembershipEffect, NodeIdentity};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{NodeFacts, PROTOCOL_MAX, Speaks};
use rejoin_core::metadata::journal::{CatalogJournal, StoredItem, WHOLE_KEY};
use rejoin_core::names::{NodeId, Now};
use rejoin_core::replica::storage::{Batch, Storage as _, StorageError};
use rejoin_core::ring::partition::Partitions;
use std::sync::Arc;

/// Where the name of the disk is stored.
const DISK_KEY: &[u8] = b"m/disk";
const TOKEN: &[u8] = b"open sesame";

/// What a node's configuration says.
pub struct Configuration {
    pub zone: String,
    pub partitions: Partitions,
    /// For a disk without a catalog. It is empty unless the node is a founder.
    pub founding: Catalog,
}

/// What a scenario can do with the membership nodes of its cluster.
pub trait GossipShell: Scenario + Sized {
    /// Makes the membership node of a process that is about to start, and returns the view for its machine.
    fn open_membership(&mut self, node: usize, configuration: Configuration) -> View {
        let cluster = self.cluster();
        let now = cluster.now(node);
        let state = &mut cluster.nodes[node];
        let catalog = stored_catalog(&state.disk).unwrap_or(configuration.founding);
        // Without the random generator, so that naming a disk changes no seed's schedule.
        let unused_name = DiskId((node as u64 + 1) << 32 | state.life);
        let identity = NodeIdentity {
            me: state.id.clone(),
            facts: NodeFacts {
                peer_address: format!("n{node}:7101"),
                weight: 1,
                zone: configuration.zone,
                disk: name_disk(&state.disk, unused_name),
                speaks: Speaks::upto(PROTOCOL_MAX),
                ..NodeFacts::default()
            },
            token: Some(Bytes::from_static(TOKEN).into()),
            partitions: configuration.partitions,
        };
        let membership = MembershipNode::new(identity, catalog, cluster.rng.next_u64(), now);
        let snapshot = Arc::clone(membership.snapshot());
        state.membership = Some(membership);
        self.on_view(node, &snapshot)
    }

    /// The first things that a membership node does. A node without a cluster asks its seed to be let in.
    fn introduce(&mut self, node: usize, seed: Option<NodeId>) {
        self.with_membership(node, |membership, now, effects| {
            membership.introduce(now, effects).expect("a small catalog");
            if let Some(seed) = seed.filter(|_| !membership.has_cluster()) {
                membership.on_seed(now, seed, effects);
            }
        });
    }

    /// Gives a membership node an input, if it runs, and carries out the effects.
    fn with_membership(
        &mut self,
        node: usize,
        input: impl FnOnce(&mut MembershipNode, Now, &mut Vec<MembershipEffect>),
    ) {
        let cluster = self.cluster();
        let now = cluster.now(node);
        let Some(membership) = &mut cluster.nodes[node].membership else {
            return;
        };
        let mut effects = Vec::new();
        input(membership, now, &mut effects);
        cluster.nodes[node].disturb();
        if carry_out(self, node, effects).is_err() {
            self.on_disk_failure(node);
        }
    }

    /// Applies and syncs these items, and with them whatever was applied before.
    fn store(&mut self, node: usize, items: Vec<StoredItem>) -> Result<(), StorageError> {
        let mut batch = Batch::default();
        for (key, value) in items {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut disk = self.cluster().nodes[node].disk.clone();
        let applied = disk.apply(batch);
        drop(disk.borrow_mut().take_log());
        applied?;
        disk.sync()?;
        let batches = disk.borrow().batches();
        self.on_synced(node, batches);
        Ok(())
    }

    fn send_gossip(&mut self, from: usize, to: &NodeId, gossip: &Gossip) {
        let Some(to) = self.cluster().find(to) else {
            return;
        };
        if !self.on_gossip_sent(from, to, gossip) {
            return;
        }
        let cluster = self.cluster();
        let encoded = gossip.encode();
        let membership = cluster.nodes[from].membership.as_ref();
        let disk = membership.map(|it| it.snapshot().disk).unwrap_or_default();
        cluster.trace.note(cluster.now_ms, &encoded, || {
            format!("n{from} -> n{to} {}", shown(gossip))
        });
        let is_up = self.can_reach(from, to);
        let cluster = self.cluster();
        let route = cluster.network.route(from, to, is_up, &mut cluster.rng);
        let Route::Arrives { first, again } = route else {
            return;
        };
        for after_ms in std::iter::once(first).chain(again) {
            let happening = Happening::Gossip {
                from,
                to,
                disk,
                encoded: encoded.clone(),
            };
            cluster.agenda.push(cluster.now_ms + after_ms, happening);
        }
    }

    fn receive_gossip(&mut self, (from, disk): (usize, DiskId), to: usize, encoded: Bytes) {
        let gossip = Gossip::decode(encoded).expect("what was sent can be read");
        let Some(gossip) = self.on_gossip((from, disk), to, gossip) else {
            return;
        };
        let cluster = self.cluster();
        let from = cluster.nodes[from].id.clone();
        cluster.trace.note(cluster.now_ms, &[b'l', to as u8], || {
            format!("n{to} <- {from} {}", shown(&gossip))
        });
        self.with_membership(to, |membership, now, effects| {
            if membership
                .snapshot()
                .catalog
                .departed(&from, disk)
                .is_some()
            {
                membership.on_departed(now, from, disk, effects);
            } else {
                membership.on_gossip(now, from, gossip, effects);
            }
        });
    }

    /// The membership node's time has come. It first learns what the machine thinks of the peers.
    fn tick_membership(&mut self, node: usize) {
        let machine = self.cluster().nodes[node].machine.as_ref();
        let machine = machine.expect("only a running node has timers");
        let suspects = machine.opinions();
        let is_empty = machine.holds_nothing();
        let sick = machine.ailing_peers();
        self.with_membership(node, |membership, now, effects| {
            membership.on_health(sick.into_iter().collect());
            membership.on_suspects(now, suspects);
            if is_empty && membership.has_left() {
                membership.on_empty(now, effects);
            }
            membership.tick(now, effects);
        });
        self.on_membership_tick(node);
    }
}

impl<S: Scenario> GossipShell for S {}

fn carry_out<S: Scenario>(
    scenario: &mut S,
    node: usize,
    effects: Vec<MembershipEffect>,
) -> Result<(), StorageError> {
    for effect in effects {
        match effect {
            MembershipEffect::Store(items) => scenario.store(node, items)?,
            MembershipEffect::Publish(snapshot) => {
                let (placement, buckets) = scenario.on_view(node, &snapshot);
                step(scenario, node, Event::View { placement, buckets });
                step(
                    scenario,
                    node,
                    Event::Pause(snapshot.catalog.policy().paused),
                );
            }
            MembershipEffect::Send { to, gossip } => scenario.send_gossip(node, &to, &gossip),
            MembershipEffect::Decided { .. } => {} // Its author sees what has come of it.
            MembershipEffect::Rename(disk) => {
                let item = (Bytes::from_static(DISK_KEY), Some(encoded_name(disk)));
                scenario.store(node, vec![item])?;
            }
            MembershipEffect::Left => {} // Its process could end; here it goes on, and may join again.
            MembershipEffect::Tell(what)
            | MembershipEffect::Stranger(what)
            | MembershipEffect::Warn(what)
            | MembershipEffect::Overruled(what) => {
                let cluster = scenario.cluster();
                let line = || format!("n{node}: {what}");
                cluster.trace.note(cluster.now_ms, what.as_bytes(), line);
            }
        }
    }
    Ok(())
}

fn stored_catalog(disk: &Handle) -> Option<Catalog> {
    let whole = disk.get(WHOLE_KEY).ok()??;
    let rows = disk.scan(CatalogJournal::range(), usize::MAX).ok()?;
    let read = CatalogJournal::read(whole, rows);
    Some(read.expect("what was stored can be read").1)
}

/// Returns the name of the disk. A disk without one is new, and gets this name.
fn name_disk(disk: &Handle, unused: DiskId) -> DiskId {
    if let Ok(Some(name)) = disk.get(DISK_KEY) {
        let name = name.as_ref().try_into().expect("eight bytes");
        return DiskId(u64::from_be_bytes(name));
    }
    let mut batch = Batch::default();
    batch.put(Bytes::from_static(DISK_KEY), encoded_name(unused));
    disk.borrow_mut().place(&batch);
    unused
}

fn encoded_name(disk: DiskId) -> Bytes {
    Bytes::copy_from_slice(&disk.0.to_be_bytes())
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
