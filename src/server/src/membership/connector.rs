//! Keeps this node connected to all nodes that take part in the cluster, and to its seeds until it takes part itself.
//!
//! Follows the published catalog: joining nodes are dialled, departed nodes are not dialled again. Dials nothing itself.
//!
//! A connected node keeps its address even if another is advertised: a connected process is not dropped for another one.
//!
//! Invariant: one task per address that is dialled; each ends when its node is not wanted any more, or this one ends.

use super::dialer::{DialTarget, keep_connected};
use super::idle_links;
use super::streams::PeerContext;
use crate::config::Config;
use crate::runtime::request_threads::RequestTasks;
use rejoin_core::membership::overlay;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use rejoin_system::supervisor::Supervisor;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// The interval between checks of the addresses and of idle links.
const AGAIN_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the wanted nodes and seeds dialled until told to stop.
pub async fn meet_everybody(
    config: Config,
    exchange: PeerContext,
    threads: RequestTasks,
    mut stopping: watch::Receiver<bool>,
) {
    let mut meeting = Meeting {
        config,
        exchange,
        threads,
        started: 0,
        dialled: BTreeMap::new(),
    };
    meeting.dial_seeds(&stopping);
    let mut published = meeting.exchange.membership.watch();
    let mut wanted = meeting.wanted(&published.borrow_and_update());
    let me = meeting.exchange.peers.me().clone();
    let mut neighbours = overlay::neighbours(&meeting.exchange.membership.snapshot(), &me);
    let mut ticks = tokio::time::interval(AGAIN_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        meeting.dial(&wanted);
        tokio::select! {
            changed = published.changed() => {
                if changed.is_err() {
                    break;
                }
                wanted = meeting.wanted(&published.borrow_and_update());
                neighbours = overlay::neighbours(&meeting.exchange.membership.snapshot(), &me);
            }
            // A node that was connected at an address other than its advertised one may have disconnected.
            _ = ticks.tick() => idle_links::review(&meeting.exchange, &neighbours),
            _ = stopping.wait_for(|stop| *stop) => break,
        }
    }
}

struct Meeting {
    config: Config,
    exchange: PeerContext,
    /// For each node, the dialled address and the sender that stops its task.
    dialled: BTreeMap<NodeId, (String, watch::Sender<bool>)>,
    threads: RequestTasks,
    /// The dialling tasks so far.
    started: usize,
}

impl Meeting {
    /// Links take the threads in turn, from the last: listeners begin with the first.
    fn next_thread(&mut self) -> &Supervisor {
        let turn = self.started % self.threads.len();
        self.started += 1;
        &self.threads[self.threads.len() - 1 - turn]
    }

    fn dial_seeds(&mut self, stopping: &watch::Receiver<bool>) {
        for seed in self.config.seeds.clone() {
            let stopping = stopping.clone();
            let (address, exchange) = (seed.clone(), self.exchange.clone());
            let name = format!("dialling the seed {seed}");
            let dialling = keep_connected(DialTarget::Seed, address, exchange, stopping);
            drop(self.next_thread().task(name, dialling));
        }
    }

    /// All nodes that take part or want to join, with the address to dial.
    fn wanted(&self, snapshot: &Snapshot) -> BTreeMap<NodeId, String> {
        let nodes = snapshot.placement.nodes().iter();
        let wanting = snapshot.catalog.nodes();
        let wanting = wanting.filter(|(_, facts)| facts.wants_to_join);
        let all = nodes.chain(wanting.map(|(node, _)| node));
        let me = self.exchange.peers.me();
        all.filter(|node| *node != me)
            .filter_map(|node| Some((node.clone(), self.address(node, snapshot)?)))
            .collect()
    }

    /// Prefers a configured route, then the node's advertised address, then its founding address.
    fn address(&self, node: &NodeId, snapshot: &Snapshot) -> Option<String> {
        let route = self.config.routes.get(node.as_str()).cloned();
        let said = snapshot.catalog.node(node);
        let said = said.map(|facts| facts.peer_address.clone());
        let founded = || {
            let member = self.config.members.iter().find(|m| m.node == node.as_str());
            member.map(|member| member.peer.clone())
        };
        route
            .or(said.filter(|address| !address.is_empty()))
            .or_else(founded)
    }

    fn dial(&mut self, wanted: &BTreeMap<NodeId, String>) {
        let peers = &self.exchange.peers;
        self.dialled
            .retain(|node, (address, _)| match wanted.get(node) {
                Some(wanted) => wanted == address || peers.is_connected(node),
                None => false,
            });
        for (node, address) in wanted {
            if self.dialled.contains_key(node) {
                continue;
            }
            // The task ends when its sender is dropped or says so.
            let (ending, ended) = watch::channel(false);
            let target = DialTarget::Node(node.clone());
            let exchange = self.exchange.clone();
            let name = format!("dialling {node}");
            let dialling = keep_connected(target, address.clone(), exchange, ended);
            drop(self.next_thread().task(name, dialling));
            self.dialled.insert(node.clone(), (address.clone(), ending));
        }
    }
}
