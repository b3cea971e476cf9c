//! Decides every second which links rest, and which are dialled although nothing waits to be sent.
//!
//! A resting link notices no failure. So each node stays connected to its successors (`core::membership::mesh`), and dials a node
//! that others have come to suspect.
//!
//! Invariant: another node's suspicion only causes a dial; a peer is down here only after this node has failed to reach it.

use super::handle::Suspected;
use super::streams::PeerContext;
use crate::peers::links::Peers;
use rejoin_core::limits::links::LINK_CHECKS_MAX;
use rejoin_core::membership::mesh::{is_sparse, watched};
use rejoin_core::names::NodeId;
use std::time::{Duration, Instant};

/// Lets the idle links of a large cluster rest, and keeps all others open. Two gossip neighbours share one connection, which the
/// first by name dials.
pub fn review(context: &PeerContext, neighbours: &[NodeId]) {
    let (peers, snapshot) = (&context.peers, context.membership.snapshot());
    let nodes = snapshot.placement.nodes();
    // No successor watches a node that waits to join or has left.
    let takes_part = |node: &NodeId| nodes.binary_search(node).is_ok();
    let may_rest = is_sparse(&snapshot) && takes_part(peers.me());
    let mut kept = watched(nodes, peers.me(), |node| !peers.is_connected(node));
    kept.extend(neighbours.iter().filter(|node| *node > peers.me()));
    let now = Instant::now();
    for (node, link) in peers.all() {
        if may_rest && takes_part(&node) && !kept.contains(&&node) {
            link.rest_if_idle(now);
        } else {
            link.keep_open();
        }
    }
    if may_rest {
        check_suspects(peers, &context.membership.suspected());
    }
}

/// A suspicion that began before the peer last spoke to this node is about the observer's own link, and is not checked again.
fn check_suspects(peers: &Peers, suspected: &Suspected) {
    let unchecked = suspected.iter().filter_map(|(node, observers)| {
        let link = peers.link(node).filter(|link| link.is_resting())?;
        let latest_ms = observers.iter().map(|(_, down_ms)| *down_ms).min()?;
        (link.silence() > Duration::from_millis(latest_ms)).then_some(link)
    });
    unchecked.take(LINK_CHECKS_MAX).for_each(|link| link.wake());
}
