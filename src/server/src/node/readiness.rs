//! Whether a node can serve clients, for those who send them here.
//!
//! Says nothing of other nodes: a member that is alone still serves what it can.
//!
//! Invariant: a node is ready when it has tried to reach every other one since it started, not before: those who stand in
//! for a node that was not asked know nothing. It has also heard from one of them which buckets there are, if one can be
//! reached. A node that takes no part in a cluster takes no value: before it has joined, and once it has left, it reaches
//! nobody's keys.

use super::server::Node;
use rejoin_core::limits::FIRST_CONTACT_MS;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Between two looks at who was dialled, while a node starts.
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// What clients can expect of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Readiness {
    Serving,
    /// It has not found its cluster yet, or takes no part in it.
    NoCluster,
    /// It has not tried to reach every other node yet, so it does not know who could answer.
    Dialling,
    /// No other node has told it yet which buckets there are, so it would say of one that it does not know it.
    NoNews,
    /// Its disk is nearly full: it keeps no values, and those who ask it are better served by another.
    ReadOnly,
    /// It ends, or a part of it has failed and it is about to.
    Stopping,
}

impl Node {
    pub fn has_cluster(&self) -> bool {
        self.membership.catalog().change().is_some()
    }

    pub fn readiness(&self) -> Readiness {
        if self.is_failing() || *self.closing().borrow() {
            return Readiness::Stopping;
        }
        match (self.takes_part(), self.is_disk_full()) {
            (false, _) => Readiness::NoCluster,
            (true, _) if !self.has_dialled() => Readiness::Dialling,
            (true, _) if !self.has_news() => Readiness::NoNews,
            (true, true) => Readiness::ReadOnly,
            (true, false) => Readiness::Serving,
        }
    }

    /// Whether it is a member, or becomes or was one and others wait for it: only then they answer what it asks of keys.
    pub fn takes_part(&self) -> bool {
        takes_part(&self.snapshot(), self.id())
    }

    /// Whether it knows which buckets there are: from another node since it started, or from its own disk where none can be
    /// reached. Once it is so it stays so.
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

    /// Whether every node that takes part was connected, or has refused, or did not answer in time. Once it is so it stays
    /// so: a node that joins later is no reason to send clients away.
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

    /// Resolves when the node takes part in its cluster, has tried to reach everybody in it, and knows its buckets.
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

    /// Resolves when the node takes part, or when it does not.
    async fn turns(&self, is_member: bool) {
        let mut watch = self.membership.watch();
        let turned = watch.wait_for(|snapshot| takes_part(snapshot, self.id()) == is_member);
        if turned.await.is_err() {
            std::future::pending::<()>().await; // The node is going down.
        }
    }

    /// Resolves when the node serves nobody any more, or is about to.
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
