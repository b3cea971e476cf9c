//! Up to thousands of membership nodes in one thread, in three zones, on a network that delays by 1 to 30 ms.
//!
//! The shards are played: a duty is fulfilled as soon as it is known, and a reported node is suspected if it cannot be reached.
//!
//! Invariant: the same seed gives the same messages.

use crate::gossip_network::{GossipNetwork, Sent};
use bytes::Bytes;
use rand::Rng;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::membership::memo::{DecodedRows, MembershipMemo};
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::snapshot::{MembershipEffect, NodeIdentity, PartitionStage, Snapshot};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{NodeFacts, PROTOCOL_MAX, Speaks};
use rejoin_core::metadata::journal::CatalogJournal;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::{NodeId, Now};
use rejoin_core::ring::change::{ChangeId, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::placement::Placement;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

pub const ZONES: usize = 3;

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub network: GossipNetwork<usize>,
    partitions: Partitions,
    memo: Arc<SharedResults>,
    /// When each node is to be ticked.
    due: BTreeSet<(u64, usize)>,
    /// For each change, the partitions in which each node has a duty.
    duties: BTreeMap<ChangeId, BTreeMap<NodeId, Vec<PartitionId>>>,
}

pub struct Node {
    pub membership: MembershipNode,
    pub is_down: bool,
    /// Nodes on different sides do not reach each other.
    pub side: bool,
    pub sent: Sent,
    pub receivers: BTreeSet<usize>,
    due_ms: u64,
    suspected_since: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Default)]
struct SharedResults {
    placements: Mutex<BTreeMap<u64, Placement>>,
    rows: Mutex<BTreeMap<u64, DecodedRows>>,
}

impl MembershipMemo for SharedResults {
    fn placement(&self, key: u64, compute: &dyn Fn() -> Placement) -> Placement {
        self.placements
            .lock()
            .expect("one thread")
            .entry(key)
            .or_insert_with(compute)
            .clone()
    }

    fn rows(&self, key: u64, compute: &dyn Fn() -> DecodedRows) -> DecodedRows {
        self.rows
            .lock()
            .expect("one thread")
            .entry(key)
            .or_insert_with(compute)
            .clone()
    }
}

pub fn name(index: usize) -> NodeId {
    NodeId::new(&format!("node-{index:04}")).expect("a good name")
}

pub fn index(name: &NodeId) -> usize {
    name.as_str()["node-".len()..].parse().expect("a number")
}

pub fn facts(index: usize) -> NodeFacts {
    let host = format!("10.0.{}.{}", index / 250, index % 250 + 1);
    NodeFacts {
        peer_address: format!("{host}:7101"),
        client_address: format!("{host}:7001"),
        weight: 1,
        zone: format!("zone-{}", index % ZONES),
        wants_to_join: false,
        speaks: Speaks::upto(PROTOCOL_MAX),
        disk: DiskId(index as u64 + 2),
    }
}

/// The catalog of founders that have all introduced themselves.
pub fn founding_catalog(members: usize, partitions: Partitions) -> Catalog {
    let mut catalog = Catalog::default();
    let member = |index| Member {
        zone: facts(index).zone,
        ..Member::new(name(index))
    };
    let change =
        RingChange::first(partitions, (0..members).map(member).collect()).expect("good members");
    catalog
        .edit(Subject::Change, Fact::Change(Box::new(change)), name(0))
        .expect("in bounds");
    for index in 0..members {
        catalog
            .edit(
                Subject::Node(name(index)),
                Fact::Node(facts(index)),
                name(index),
            )
            .expect("in bounds");
    }
    catalog
}

impl Cluster {
    /// A cluster that has come to rest.
    pub fn new(members: usize, partitions: u16, seed: u64) -> Self {
        let partitions = Partitions::new(partitions).expect("in bounds");
        let mut cluster = Self {
            nodes: Vec::new(),
            network: GossipNetwork::new(seed, 1..31),
            partitions,
            memo: Arc::default(),
            due: BTreeSet::new(),
            duties: BTreeMap::new(),
        };
        let catalog = founding_catalog(members, partitions);
        for _ in 0..members {
            cluster.start(catalog.clone());
        }
        cluster.run_for(6_000);
        cluster
    }

    /// Starts a node that has only the token and a seed.
    pub fn add_newcomer(&mut self) {
        let index = self.start(Catalog::default());
        self.with(index, |node, now, effects| {
            node.on_seed(now, name(1), effects)
        });
    }

    pub fn snapshot(&self, index: usize) -> &Snapshot {
        self.nodes[index].membership.snapshot()
    }

    pub fn edit(&mut self, index: usize, subject: Subject, fact: Fact) {
        self.with(index, |node, now, effects| {
            node.edit(now, vec![(subject, fact)], effects)
                .expect("in bounds")
        });
    }

    /// Gives a node an input, and carries out its effects.
    pub fn with(
        &mut self,
        from: usize,
        input: impl FnOnce(&mut MembershipNode, Now, &mut Vec<MembershipEffect>),
    ) {
        let mut effects = Vec::new();
        input(
            &mut self.nodes[from].membership,
            self.network.now(),
            &mut effects,
        );
        for effect in effects {
            match effect {
                MembershipEffect::Send { to, gossip } => self.send(from, index(&to), &gossip),
                MembershipEffect::Publish(snapshot) => {
                    self.fulfil_duties(from, &snapshot.placement)
                }
                MembershipEffect::Stranger(what) => assert!(!what.contains("rejected"), "{what}"),
                _ => {}
            }
        }
        let node = &mut self.nodes[from];
        self.due.remove(&(node.due_ms, from));
        node.due_ms = node.membership.next_deadline().0;
        self.due.insert((node.due_ms, from));
    }

    pub fn run_for(&mut self, duration_ms: u64) {
        for _ in 0..duration_ms {
            self.network.now_ms += 1;
            while let Some((from, to, gossip)) = self.network.receive() {
                if self.reaches(from, to) {
                    self.with(to, |node, now, effects| {
                        node.on_gossip(now, name(from), gossip, effects)
                    });
                }
            }
            while let Some(&(due_ms, index)) = self.due.first()
                && due_ms <= self.network.now_ms
            {
                self.due.pop_first();
                if !self.nodes[index].is_down {
                    self.with(index, MembershipNode::tick);
                }
            }
        }
    }

    /// Runs whole seconds, in each of which the shards report their suspects.
    pub fn run_with_shards(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let now = self.network.now();
            for observer in 0..self.nodes.len() {
                let mut since = std::mem::take(&mut self.nodes[observer].suspected_since);
                for node in self.nodes[observer].membership.suspected(now).into_keys() {
                    since.entry(node).or_insert(now.monotonic.0);
                }
                let members = self.snapshot(observer).placement.nodes();
                since.retain(|node, _| {
                    !self.reaches(observer, index(node)) && members.binary_search(node).is_ok()
                });
                let suspects = since
                    .iter()
                    .map(|(node, since)| (node.clone(), now.monotonic.0 - since));
                self.nodes[observer]
                    .membership
                    .on_suspects(now, suspects.collect());
                self.nodes[observer].suspected_since = since;
            }
            self.run_for(1_000);
        }
    }

    /// Runs until something holds for every node that is up, and returns how long that took.
    #[track_caller]
    pub fn run_until(&mut self, limit_ms: u64, holds: impl Fn(&Node) -> bool) -> u64 {
        let mut passed_ms = 0;
        while let Some(late) = self
            .nodes
            .iter()
            .position(|node| !node.is_down && !holds(node))
        {
            assert!(
                passed_ms < limit_ms,
                "node {late} is not there after {limit_ms} ms"
            );
            self.run_for(50);
            passed_ms += 50;
        }
        passed_ms
    }

    /// What each node has sent since the last call.
    pub fn take_sent(&mut self) -> Vec<Sent> {
        self.nodes
            .iter_mut()
            .map(|node| std::mem::take(&mut node.sent))
            .collect()
    }

    fn start(&mut self, catalog: Catalog) -> usize {
        let index = self.nodes.len();
        let identity = NodeIdentity {
            me: name(index),
            facts: facts(index),
            token: Some(Bytes::from_static(b"open sesame").into()),
            partitions: self.partitions,
        };
        let membership = MembershipNode::with_memo(
            identity,
            (CatalogJournal::default(), catalog),
            self.network.rng.next_u64(),
            self.network.now(),
            self.memo.clone(),
        );
        self.nodes.push(Node {
            membership,
            is_down: false,
            side: false,
            sent: Sent::default(),
            receivers: BTreeSet::new(),
            due_ms: 0,
            suspected_since: BTreeMap::new(),
        });
        self.due.insert((0, index));
        index
    }

    fn reaches(&self, from: usize, to: usize) -> bool {
        !self.nodes[to].is_down && self.nodes[from].side == self.nodes[to].side
    }

    fn send(&mut self, from: usize, to: usize, gossip: &Gossip) {
        let before = self.network.sent.bytes;
        self.network.send(from, to, gossip);
        let node = &mut self.nodes[from];
        node.sent.messages += 1;
        node.sent.bytes += self.network.sent.bytes - before;
        node.receivers.insert(to);
    }

    fn fulfil_duties(&mut self, index: usize, placement: &Placement) {
        if placement.undecided() > 0 {
            return;
        }
        let duties = self.duties.entry(placement.change()).or_insert_with(|| {
            let mut duties: BTreeMap<NodeId, Vec<PartitionId>> = BTreeMap::new();
            for partition in placement.partitions().all() {
                for mover in placement.movers(partition) {
                    duties.entry(mover.clone()).or_default().push(partition);
                }
            }
            duties
        });
        let me = name(index);
        for &partition in duties.get(&me).into_iter().flatten() {
            let stage = if !placement.has_copied(&me, partition) {
                PartitionStage::Copied
            } else if placement.is_copied(partition) && !placement.has_released(&me, partition) {
                PartitionStage::Released
            } else {
                continue;
            };
            self.nodes[index].membership.on_moved(
                self.network.now(),
                placement.change(),
                partition,
                stage,
            );
        }
    }
}
