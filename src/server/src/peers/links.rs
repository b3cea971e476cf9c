//! The links to all other nodes, by their names.
//!
//! Links are added from the membership and stay for the life of the process: a late answer may still be in flight. Connects nothing
//! itself: `membership::dialer` and `server::peer_service` do.
//!
//! Invariant: a node has at most one link, and their number is bounded.

use super::forward_drain::ForwardDrain;
use super::link::PeerLink;
use super::queue::Load;
use arc_swap::ArcSwap;
use futures_util::future::join_all;
use rejoin_core::health::Health;
use rejoin_core::limits::NODE_NAMES_MAX;
use rejoin_core::limits::NODES_KNOWN_MAX;
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use rejoin_core::names::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use tokio::sync::watch;
use tonic::transport::Channel;

/// All other nodes.
pub struct Peers {
    me: NodeId,
    /// Identifies this process to peers.
    process: u64,
    /// Every message looks its link up, so readers take no lock, and adding one copies the map.
    links: ArcSwap<BTreeMap<NodeId, Arc<PeerLink>>>,
    /// Bytes queued for all peers.
    waiting: Arc<AtomicUsize>,
    /// The reason for closing all streams, once they are closed.
    closed: watch::Sender<Option<String>>,
    /// The bits of this node's health.
    health: AtomicU32,
    pub forwards: ForwardDrain,
}

impl Peers {
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            process: rand::random::<u64>().max(1),
            links: ArcSwap::default(),
            waiting: Arc::default(),
            closed: watch::Sender::new(None),
            health: AtomicU32::new(0),
            forwards: ForwardDrain::default(),
        }
    }

    /// Sets this node's health; peers learn it with the next gossip.
    pub fn tell_health(&self, health: Health) {
        self.health.store(health.bits(), Ordering::Relaxed);
    }

    pub fn health(&self) -> Health {
        Health::from_bits(self.health.load(Ordering::Relaxed))
    }

    pub fn me(&self) -> &NodeId {
        &self.me
    }

    /// Ends all streams and sends the reason, so that peers switch to other nodes at once.
    pub fn close(&self, why: &str) {
        self.closed.send_if_modified(|closed| {
            let is_first = closed.is_none();
            closed.get_or_insert_with(|| why.to_owned());
            is_first
        });
    }

    /// Whether no stream is served any more.
    pub fn is_closed(&self) -> bool {
        self.closed.borrow().is_some()
    }

    /// Why the streams have to end, if they do. Known from the moment of `close`, whereas the futures of `closed` are woken one
    /// after another.
    pub fn close_reason(&self) -> Option<String> {
        self.closed.borrow().clone()
    }

    /// Resolves with the reason when the streams have to end.
    pub fn closed(&self) -> impl Future<Output = String> + Send + 'static {
        let mut closed = self.closed.subscribe();
        async move {
            match closed.wait_for(Option::is_some).await {
                Ok(why) => why.clone().unwrap_or_default(),
                Err(_) => "the node is gone".to_owned(),
            }
        }
    }

    pub fn process(&self) -> u64 {
        self.process
    }

    pub fn all(&self) -> Vec<(NodeId, Arc<PeerLink>)> {
        let links = self.links.load();
        let pair = |(id, link): (&NodeId, &Arc<PeerLink>)| (id.clone(), Arc::clone(link));
        links.iter().map(pair).collect()
    }

    pub fn link(&self, node: &NodeId) -> Option<Arc<PeerLink>> {
        self.links.load().get(node).cloned()
    }

    /// The link to a node, new or not; none if there are too many.
    pub fn meet(&self, node: &NodeId) -> Option<Arc<PeerLink>> {
        if let Some(link) = self.link(node) {
            return Some(link);
        }
        self.links.rcu(|links| {
            let mut links = BTreeMap::clone(links);
            if links.len() < NODE_NAMES_MAX + NODES_KNOWN_MAX {
                links
                    .entry(node.clone())
                    .or_insert_with(|| Arc::new(PeerLink::new(Load::beside(&self.waiting))));
            }
            links
        });
        self.link(node)
    }

    /// Queues a message. The error is the reply for the sender: the request certainly did not leave.
    pub fn send(&self, to: &NodeId, message: Message) -> Result<(), Option<Box<Message>>> {
        let links = self.links.load();
        let Some(link) = links.get(to) else {
            return Err(message.undelivered().map(Box::new));
        };
        link.send(message)
    }

    /// Queues gossip on any open stream, or wakes a resting link for it. Otherwise it is dropped; the next round repeats it.
    pub fn send_gossip(&self, to: &NodeId, gossip: Gossip) {
        if let Some(link) = self.link(to) {
            link.send_gossip(gossip, self.health());
        }
    }

    pub fn is_connected(&self, node: &NodeId) -> bool {
        self.link(node).is_some_and(|link| link.is_connected())
    }

    /// The links that are open or rest.
    pub fn connected(&self) -> Vec<(NodeId, Arc<PeerLink>)> {
        let mut links = self.all();
        links.retain(|(_, link)| link.is_connected());
        links
    }

    /// A channel to a peer, for which a resting link is dialled.
    pub async fn reach(&self, node: &NodeId) -> Option<Channel> {
        self.link(node)?.reach().await
    }

    /// A channel to each peer that can be reached.
    pub async fn reach_all(&self) -> Vec<(NodeId, Channel)> {
        let links = self.all().into_iter();
        let reached = links.map(|(id, link)| async move { Some((id, link.reach().await?)) });
        join_all(reached).await.into_iter().flatten().collect()
    }

    /// The peers to which a connection is open now, with a channel to each.
    pub fn open(&self) -> Vec<(NodeId, Channel)> {
        let channel = |(id, link): (NodeId, Arc<PeerLink>)| Some((id, link.channel()?));
        self.all().into_iter().filter_map(channel).collect()
    }
}
