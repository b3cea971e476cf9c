//! The node as its slices see it: the parts that they share, and whether the node can serve clients.
//!
//! Starts nothing, and holds no state of a slice: `server` does. A member that is alone still serves what it can.
//!
//! Invariant: a node is ready only after it has tried to reach every other node since it started: the fallbacks for a node that
//! was not tried have none of its data. It has also learned the buckets from another node, if one is reachable. A node that takes
//! no part in a cluster accepts no value: before it has joined and after it has left, it cannot reach other replicas.

pub(crate) mod history;
pub mod lookup;
pub(crate) mod scrub_status;
pub mod usage;
pub mod usage_estimate;

use crate::admission::budget::ListenerBudgets;
use crate::admission::large_saves::LargeSaves;
use crate::admission::slots::ListenerSlots;
use crate::config::Config;
use crate::membership::copying::CopyProgress;
use crate::membership::handle::MembershipHandle;
use crate::membership::reachability::Reachability;
use crate::membership::rollback::RollbackHandle;
use crate::peers::links::Peers;
use crate::runtime::change_feed::ChangeFeed;
use crate::runtime::clock::Clock;
use crate::runtime::failure::NodeFailure;
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use crate::telemetry::Instruments;
use rejoin_core::bucket::Properties;
use rejoin_core::health::{Ailment, Health};
use rejoin_core::limits::FIRST_CONTACT_MS;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use rejoin_security::access::Access;
use rejoin_security::transport::Transport;
use rejoin_storage::space::Watermark;
use rejoin_system::opaque::Opaque;
use rejoin_system::supervisor::Supervisor;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// The interval between checks of which peers were dialled, while a node starts.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// What the services and the operator see of a node.
pub struct Node(pub(crate) Opaque<NodeState>);

impl Deref for Node {
    type Target = NodeState;

    fn deref(&self) -> &NodeState {
        &self.0
    }
}

/// The parts of a [`Node`].
pub struct NodeState {
    pub config: Config,
    pub clock: Clock,
    pub peers: Arc<Peers>,
    pub membership: Arc<MembershipHandle>,
    pub rollback: Arc<RollbackHandle>,
    pub store: Store,
    pub feed: Arc<ChangeFeed>,
    pub reachability: Arc<Reachability>,
    pub instruments: Instruments,
    pub transport: Arc<Transport>,
    pub access: Arc<Access>,
    pub unread: ListenerBudgets,
    pub slots: ListenerSlots,
    pub shards: ShardRouter,
    pub(crate) large_saves: LargeSaves,
    pub(crate) usage: usage_estimate::UsageCache,
    pub(crate) failed: watch::Receiver<Option<NodeFailure>>,
    /// Supervises all threads and tasks of the node.
    pub supervisor: Supervisor,
    /// Whether the node has stopped accepting new work.
    pub(crate) closing: watch::Sender<bool>,
    /// It has tried to reach every other node since it started.
    pub(crate) has_dialled: AtomicBool,
    pub(crate) has_news: AtomicBool,
    /// It has loaded the plugins that its buckets had when it started, or has given up on them.
    pub(crate) has_plugins: AtomicBool,
    pub(crate) copying: watch::Sender<CopyProgress>,
    pub(crate) scrub: scrub_status::ScrubStatus,
    /// How full the disk is.
    pub(crate) watermark: watch::Sender<Watermark>,
}

/// What clients can expect of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    Serving,
    /// It has not found its cluster yet, or takes no part in it.
    NoCluster,
    /// It has not tried to reach every other node yet, so it does not know which nodes could answer.
    Dialling,
    /// It has not learned the buckets from another node yet, so it could report an existing bucket as unknown.
    NoNews,
    /// It is fetching or compiling plugins that its buckets need.
    LoadingPlugins,
    /// It reaches too few members, itself included, for a quorum.
    NoQuorum {
        up: usize,
        needed: usize,
    },
    /// Its disk is nearly full: it stores no new values, and clients should use another node.
    ReadOnly,
    /// A shard has not answered for longer than the disk may take.
    Stuck,
    /// It is stopping, or is about to stop because a component has failed.
    Stopping,
}

impl Node {
    /// The process of a member that this node has last heard from, for write tokens; 0 if there was none. It need not be up to
    /// date: a wrong token is at worst unusable.
    pub fn process_of(&self, member: &NodeId) -> u64 {
        if member == self.id() {
            return self.peers.process();
        }
        let link = self.peers.link(member);
        link.map_or(0, |link| link.name.last_process())
    }

    pub fn id(&self) -> &NodeId {
        self.peers.me()
    }

    /// What this node knows of the cluster.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        self.membership.snapshot()
    }

    /// Tells a client whether its ring is this node's.
    pub fn ring_hash(&self) -> u64 {
        self.membership.peek().placement.hash()
    }

    /// The nodes that take part, as this one knows them.
    pub fn nodes_total(&self) -> usize {
        self.snapshot().placement.nodes().len()
    }

    /// Stops accepting new work, and ends the streams of clients.
    pub fn close(&self) {
        self.supervisor.stop();
        self.closing.send_replace(true);
    }

    /// A receiver that becomes true when the node is closed.
    pub fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }

    /// Whether the node has a permanent failure and must stop.
    pub fn is_failing(&self) -> bool {
        matches!(
            *self.failed.borrow(),
            Some(NodeFailure::Disk(_) | NodeFailure::Ended(_) | NodeFailure::Stale(_))
        )
    }

    /// Resolves with a failure other than `known`, so that a failure after a full disk is reported too.
    pub async fn failure(&self, known: Option<&NodeFailure>) -> NodeFailure {
        let mut failed = self.failed.clone();
        let is_news = |told: &Option<NodeFailure>| told.is_some() && told.as_ref() != known;
        match failed.wait_for(is_news).await.map(|told| told.clone()) {
            Ok(Some(failure)) => failure,
            _ => std::future::pending().await, // It stopped without failing.
        }
    }

    /// Resolves when a permanent failure is reported.
    async fn fails(&self) {
        let mut failed = self.failed.clone();
        let is_final = |told: &Option<NodeFailure>| {
            matches!(
                told,
                Some(NodeFailure::Disk(_) | NodeFailure::Ended(_) | NodeFailure::Stale(_))
            )
        };
        if failed.wait_for(is_final).await.is_err() {
            std::future::pending::<()>().await; // It stopped without failing.
        }
    }

    /// Whether clients' values are left to other nodes; deletes and repairs are still accepted, up to a limit.
    pub fn is_disk_full(&self) -> bool {
        *self.watermark.borrow() >= Watermark::Full
    }

    /// What is wrong with this node. The shards' part is about a second old.
    pub fn health(&self) -> Health {
        let room = self.watermark.borrow().room();
        let damage = self
            .store
            .health()
            .has_unreadable_block
            .then_some(Ailment::Damaged);
        self.reachability
            .reported_health(self.id())
            .and(room.into())
            .and(Health::from_iter(damage))
    }

    pub fn has_cluster(&self) -> bool {
        self.membership.peek().catalog.change().is_some()
    }

    pub fn readiness(&self) -> Readiness {
        if self.is_failing() || *self.closing().borrow() {
            return Readiness::Stopping;
        }
        if self.reachability.report_age() > self.config.sync_timeout {
            return Readiness::Stuck;
        }
        let snapshot = self.snapshot();
        let up = self.reachability.count(snapshot.placement.members());
        let needed = members_for_quorum(&snapshot);
        match (self.takes_part(), self.is_disk_full()) {
            (false, _) => Readiness::NoCluster,
            (true, _) if !self.has_dialled() => Readiness::Dialling,
            (true, _) if !self.has_news() => Readiness::NoNews,
            (true, _) if !self.has_plugins.load(Ordering::Relaxed) => Readiness::LoadingPlugins,
            (true, _) if up < needed => Readiness::NoQuorum { up, needed },
            (true, true) => Readiness::ReadOnly,
            (true, false) => Readiness::Serving,
        }
    }

    /// Whether it is a member, or is joining or leaving while others wait for it. Only then do peers answer its replica requests.
    pub fn takes_part(&self) -> bool {
        takes_part(&self.membership.peek(), self.id()) && !self.rollback.is_held()
    }

    /// Whether it knows the buckets: from another node since it started, or from its own disk if no node is reachable. Once true,
    /// it stays true.
    fn has_news(&self) -> bool {
        if self.has_news.load(Ordering::Relaxed) {
            return true;
        }
        let is_alone = self.peers.connected().is_empty();
        let waits_in_vain = self.clock.uptime_ms() >= 2 * FIRST_CONTACT_MS;
        let has_buckets = self.membership.catalog().buckets().next().is_some();
        let has_news = self.membership.has_heard() || (has_buckets && (is_alone || waits_in_vain));
        self.has_news.fetch_or(has_news, Ordering::Relaxed);
        has_news
    }

    /// Whether every node that takes part was connected, has refused, or has timed out. Once true, it stays true: a node that
    /// joins later is no reason to refuse clients.
    pub fn has_dialled(&self) -> bool {
        if self.has_dialled.load(Ordering::Relaxed) {
            return true;
        }
        let snapshot = self.snapshot();
        let nodes = snapshot.placement.nodes().iter();
        let mut others = nodes.filter(|node| *node != self.id());
        let is_known = |node: &NodeId| self.peers.link(node).is_some_and(|link| link.was_dialled());
        let is_over = self.clock.uptime_ms() >= FIRST_CONTACT_MS;
        let has_dialled = self.has_cluster() && (is_over || others.all(is_known));
        self.has_dialled.fetch_or(has_dialled, Ordering::Relaxed);
        has_dialled
    }

    /// Resolves when the node takes part in its cluster, has tried to reach all other nodes, and knows its buckets.
    pub async fn has_started(&self) {
        self.turns(true).await;
        while !self.has_dialled() || !self.has_news() {
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Resolves when the node takes part in no cluster any more.
    pub async fn leaves(&self) {
        self.turns(false).await;
    }

    /// Resolves when the node's participation equals `is_member`.
    async fn turns(&self, is_member: bool) {
        let mut watch = self.membership.watch();
        let turned = watch.wait_for(|snapshot| takes_part(snapshot, self.id()) == is_member);
        if turned.await.is_err() {
            std::future::pending::<()>().await; // The node is going down.
        }
    }

    /// Resolves when the node has stopped serving, or is about to stop.
    pub async fn no_longer_serves(&self) {
        let mut closing = self.closing();
        tokio::select! {
            _ = closing.wait_for(|closing| *closing) => {}
            () = self.fails() => {}
        }
    }
}

fn takes_part(snapshot: &Snapshot, me: &NodeId) -> bool {
    snapshot.catalog.change().is_some()
        && snapshot.is_heard(me)
        && !snapshot.placement.has_departed(me)
}

/// The members that a node must reach to be ready. Any members will do, because quorums are sloppy (Dynamo 4.6).
///
/// At most the default W: otherwise one bucket with W = N would take every node out of service when one member fails.
fn members_for_quorum(snapshot: &Snapshot) -> usize {
    let usual = Properties::default().w;
    let buckets = snapshot.catalog.buckets();
    let largest = buckets.map(|(_, bucket)| bucket.r.max(bucket.w)).max();
    let needed = largest.unwrap_or(usual).min(usual);
    usize::from(needed).min(snapshot.placement.members().len())
}
