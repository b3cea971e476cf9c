//! Which members this node reaches and how healthy they are, for the policy, probes, metrics and the log.
//!
//! Routes nothing: each shard has its own failure detector (Dynamo 4.8.3), and this sums up their reports.
//!
//! Invariant: an outage is logged once when it has lasted for a while, and once when it ends.

use crate::peers::links::Peers;
use arc_swap::ArcSwap;
use rejoin_core::health::{Ailment, Health};
use rejoin_core::limits::FIRST_CONTACT_MS;
use rejoin_core::membership::blockers::SickNodes;
use rejoin_core::names::NodeId;
use rejoin_core::ring::member::Member;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// This node's view of who is up.
pub struct Reachability {
    peers: Arc<Peers>,
    /// Held to replace or read the report; never over an await.
    report: Mutex<DetectorReport>,
    /// The ailments that the shards last reported, of this node and of its peers.
    ailments: ArcSwap<SickNodes>,
}

/// What the shards said last.
struct DetectorReport {
    /// The peers that a shard considers down.
    silent: BTreeSet<NodeId>,
    /// No connection is open, so the resting links are unlikely to work either.
    is_cut_off: bool,
    at: Instant,
}

impl Reachability {
    pub fn new(peers: Arc<Peers>) -> Self {
        let report = Mutex::new(DetectorReport {
            silent: BTreeSet::new(),
            is_cut_off: false,
            at: Instant::now(),
        });
        Self {
            peers,
            report,
            ailments: ArcSwap::default(),
        }
    }

    /// All shards have answered, and consider these peers down.
    pub fn on_report(&self, silent: BTreeSet<NodeId>, read_age_ms: u64) {
        let now = Instant::now();
        let at = now
            .checked_sub(Duration::from_millis(read_age_ms))
            .unwrap_or(now);
        let is_cut_off = !self
            .peers
            .connected()
            .iter()
            .any(|(_, link)| link.has_stream());
        *self.report() = DetectorReport {
            silent,
            is_cut_off,
            at,
        };
    }

    /// All shards have said which nodes they find sick.
    pub fn on_health(&self, shards: Vec<Vec<(NodeId, Health)>>) {
        let mut ailments = SickNodes::new();
        for (node, health) in shards.into_iter().flatten() {
            let known = ailments.entry(node).or_default();
            *known = known.and(health);
        }
        self.ailments.store(Arc::new(ailments));
    }

    /// What the shards last reported of a node.
    pub fn reported_health(&self, node: &NodeId) -> Health {
        self.ailments.load().get(node).copied().unwrap_or_default()
    }

    /// The same, together with what the node announces. A lack of progress is left out if another ailment explains it.
    pub fn health_of(&self, node: &NodeId) -> Health {
        let announced = if node == self.peers.me() {
            self.peers.health()
        } else {
            self.peers
                .link(node)
                .map(|link| link.health())
                .unwrap_or_default()
        };
        let health = announced.and(self.reported_health(node));
        let causes: Health = health
            .ailments()
            .filter(|ailment| *ailment != Ailment::NoProgress)
            .collect();
        if causes.is_sound() { health } else { causes }
    }

    /// The nodes that are up and have an ailment, newcomers and this node included.
    pub fn sick(&self) -> SickNodes {
        let peers = self.peers.all().into_iter().map(|(node, _)| node);
        peers
            .chain([self.peers.me().clone()])
            .filter_map(|node| {
                let health = self.health_of(&node);
                (!health.is_sound() && self.reaches(&node)).then_some((node, health))
            })
            .collect()
    }

    /// The time since all shards and their disk last answered; they are asked every second.
    pub fn report_age(&self) -> Duration {
        self.report().at.elapsed()
    }

    /// Whether a node is this one, or is connected and answers.
    pub fn reaches(&self, node: &NodeId) -> bool {
        let link = self.peers.link(node);
        let report = self.report();
        let is_connected = link
            .is_some_and(|link| link.is_connected() && !(report.is_cut_off && link.is_resting()));
        node == self.peers.me() || (is_connected && !report.silent.contains(node))
    }

    /// How many of these members are up.
    pub fn count(&self, members: &[Member]) -> usize {
        let is_up = |member: &&Member| self.reaches(&member.id);
        members.iter().filter(is_up).count()
    }

    fn report(&self) -> MutexGuard<'_, DetectorReport> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Logs the members that go down and come back.
pub struct OutageLog {
    /// A shorter outage is a reconnect.
    grace: Duration,
    /// Members that are started together get until then to connect.
    quiet_until: Instant,
    open: BTreeMap<NodeId, Outage>,
}

struct Outage {
    since: Instant,
    is_logged: bool,
}

impl OutageLog {
    pub fn new(grace: Duration) -> Self {
        Self {
            grace,
            quiet_until: Instant::now() + Duration::from_millis(FIRST_CONTACT_MS),
            open: BTreeMap::new(),
        }
    }

    /// Compares the members with the last call. A member that was removed is forgotten.
    pub fn update(&mut self, members: &[Member], reachability: &Reachability) {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.open);
        for Member { id: member, .. } in members {
            let mut outage = before.remove(member).unwrap_or(Outage {
                since: now,
                is_logged: false,
            });
            let lasted = now - outage.since;
            if reachability.reaches(member) {
                if outage.is_logged {
                    tracing::info!(%member, down_s = lasted.as_secs(), "a member is up again");
                }
                continue;
            }
            if !outage.is_logged && lasted >= self.grace && now >= self.quiet_until {
                outage.is_logged = true;
                let (up, members) = (reachability.count(members), members.len());
                tracing::warn!(%member, up, members, "a member is down");
            }
            self.open.insert(member.clone(), outage);
        }
    }
}
