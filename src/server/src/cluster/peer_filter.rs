//! Filters the messages on a peer's stream by the peer's membership.
//!
//! Both directions use it: streams that a peer dialled, and those that this node did. Answers nothing itself.
//!
//! Invariant: shards receive messages only from members; the membership node receives them from all but departed disks, and
//! decides itself which to trust; no peer controls how many lines are logged about it.

use super::handshake::PeerProcess;
use super::membership_handle::{Hearing, MembershipHandle};
use super::peers::{OutgoingMessage, PeerLink};
use crate::runtime::shard_router::ShardRouter;
use rejoin_core::machine::message::Message;
use rejoin_security::access::Access;
use std::net::SocketAddr;
use std::time::Instant;

/// The filter of one stream.
pub struct PeerFilter<'a> {
    pub peer: &'a PeerProcess,
    pub link: &'a PeerLink,
    /// The remote address, if the peer dialled the stream.
    pub remote: Option<SocketAddr>,
    pub shard_router: &'a ShardRouter,
    pub membership: &'a MembershipHandle,
    pub access: &'a Access,
}

impl PeerFilter<'_> {
    /// Delivers a peer message to its recipient. Returns the reply to a refused request: its sender may have just become a
    /// member, and this node may not know it yet.
    pub async fn take(
        &self,
        letter: Result<OutgoingMessage, String>,
        since: Instant,
    ) -> Option<Message> {
        let (peer, disk) = (&self.peer.node, self.peer.disk);
        match (letter, self.membership.hearing(peer, disk)) {
            (Ok(OutgoingMessage::Gossip { .. }), Hearing::Departed) => {
                self.membership.on_departed(peer.clone(), disk);
                None
            }
            (Ok(OutgoingMessage::Gossip { gossip, is_full }), _) => {
                self.link.note_full(is_full);
                self.membership.hear(peer.clone(), gossip);
                None
            }
            (Ok(OutgoingMessage::Message(message)), Hearing::Known) => {
                self.shard_router.deliver_since(peer, message, since).await;
                None
            }
            (Ok(OutgoingMessage::Message(message)), _) => {
                self.refuse(&format!("{peer} takes no part in this cluster"));
                message.undelivered()
            }
            (Err(error), _) => {
                self.refuse(&format!("a message of {peer} cannot be read: {error}"));
                None
            }
        }
    }

    fn refuse(&self, why: &str) {
        self.access.refused_peer(self.remote, why);
    }
}
