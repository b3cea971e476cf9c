//! What callers need to know of a node to make write tokens.
//!
//! Invariant: a token that is wrong in any way is at worst unusable, so nothing here has to be up to date.

use super::Node;
use rejoin_core::coordinator::token::TOKENS_SINCE;
use rejoin_core::names::NodeId;

pub fn is_supported(node: &Node) -> bool {
    node.membership.peek().cluster_version() >= TOKENS_SINCE
}

/// The time for a token that is made now; 0 if a member has reported a release without tokens.
///
/// A client that connects while a cluster forms keeps this answer for some seconds, so a member that is still unheard does not count.
pub fn time_ms(node: &Node) -> u64 {
    match node.snapshot().require("a write token", TOKENS_SINCE) {
        Err(too_early) if !too_early.are_unheard => 0,
        _ => node.clock.now().wall_ms,
    }
}

/// The process of a member that this node has last heard from; 0 if there was none.
pub fn process_of(node: &Node, member: &NodeId) -> u64 {
    if member == node.id() {
        return node.peers.process();
    }
    let link = node.peers.link(member);
    link.map_or(0, |link| link.name.last_process())
}
