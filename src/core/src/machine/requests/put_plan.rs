//! Checks a put against its bucket, and chooses the nodes that receive it (Dynamo 4.5, 4.6).
//!
//! Stores and sends nothing.
//!
//! Invariant: a shortage of nodes that is known is reported before anything is stored, so that the client may retry (invariant 8).
//! A put for which one node is enough always finds this node (invariant 2).

use crate::bucket::Properties;
use crate::bucket::PropertiesError;
use crate::bucket::check_durable;
use crate::bucket::zones::{QuorumScope, check_write_zones};
use crate::coordinator::durable::Durable;
use crate::coordinator::put::needs::{is_guarded, is_ordered};
use crate::coordinator::put::step::{OwnersVersion, PutOrigin, PutRoute};
use crate::coordinator::put::votes::electorate::Electorate;
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::request::{PutError, PutRequest, Rejection, WriteKind};
use crate::coordinator::scope::{ReplicaScope, ScopeKind};
use crate::coordinator::token::DECIDERS;
use crate::health::{Ability, Ailment, Health};
use crate::limits::SHARD_WAITING_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::names::NodeId;
use crate::replica::layout::ReplicaRole;
use std::borrow::Cow;
use std::sync::Arc;

/// A put under the shard's current view.
pub struct PutPlan<'a> {
    cx: &'a ShardContext,
    request: &'a PutRequest,
    properties: &'a Properties,
    quorum: QuorumScope,
    scope: Arc<ReplicaScope>,
}

impl<'a> PutPlan<'a> {
    /// Looks up the bucket and the preference list.
    pub fn new(cx: &'a ShardContext, request: &'a PutRequest) -> Result<Self, PutError> {
        let key = &request.key;
        let Some(properties) = cx.view.properties(key) else {
            return Err(PutError::NoSuchBucket(key.bucket().clone()));
        };
        let quorum = request.scope().unwrap_or(properties.zoning.quorum);
        let scope = cx.view.scope(cx.view.partition_of(key), properties, quorum);
        Ok(Self {
            cx,
            request,
            properties,
            quorum,
            scope,
        })
    }

    /// The same for a new put, which is refused if the shard is overloaded or the bucket does not allow it.
    pub fn admit(cx: &'a ShardContext, request: &'a PutRequest) -> Result<Self, PutError> {
        if let Some(limit) = cx.in_flight.overload() {
            return Err(PutError::Overloaded { limit });
        }
        let plan = Self::new(cx, request)?;
        let properties = plan.properties;
        properties.check_request(
            plan.quorum,
            ("w", request.options.w),
            ("pw", request.options.pw),
        )?;
        properties.check_order(plan.quorum)?;
        if let Some(dw) = request.options.dw {
            check_durable(dw, plan.needed().answers)?;
        }
        if let Some(found) = request.options.zones.write_zones {
            check_write_zones(found, plan.zones_with(|_| true)).map_err(PropertiesError::from)?;
        }
        if request.terms.kind == WriteKind::Operation && !properties.has_one_state() {
            let name = request.key.bucket().plain();
            return Err(Rejection::BucketNotTyped.error(format!(
                "the bucket {name} has no type, so it takes no operations; put a value, or create a bucket with `--type` or `--edits`"
            )));
        }
        request.check_version(properties)?;
        Ok(plan)
    }

    pub fn is_primary(&self) -> bool {
        self.scope.list.primaries.contains(self.cx.view.me())
    }

    pub fn is_ordered(&self) -> bool {
        is_ordered(self.request, self.properties)
    }

    pub fn is_guarded(&self) -> bool {
        is_guarded(self.request, self.properties)
    }

    /// The primaries that are asked to coordinate before this node does, in that order.
    pub fn primaries_ahead(&self, may_yield: bool) -> Vec<NodeId> {
        let primaries = match self
            .deciders()
            .filter(|_| self.request.terms.token.is_some() && !self.is_guarded())
        {
            Some(deciders) => deciders,
            None => &self.scope.list.primaries[..],
        };
        match primaries.iter().position(|node| node == self.cx.view.me()) {
            // It asks itself too, so that it is found in its place if all yield.
            Some(own) if may_yield => [
                self.candidates(&primaries[..own]),
                vec![self.cx.view.me().clone()],
                self.candidates(&primaries[own..]),
            ]
            .concat(),
            Some(own) if self.is_ordered() => self.candidates(&primaries[..own]),
            Some(_) => Vec::new(),
            None => self.candidates(primaries),
        }
    }

    /// The nodes that a token should name; none if the key has too few primaries.
    pub fn deciders(&self) -> Option<&[NodeId]> {
        self.scope.list.primaries.get(..DECIDERS)
    }

    /// The deciders that could take an offer; none unless this node is one itself.
    ///
    /// An ailing one counts if no fallback could take its place. A node that has only paused seems to ail for some seconds.
    pub fn other_deciders(&self) -> impl Iterator<Item = &NodeId> {
        let cx = self.cx;
        let deciders = self.deciders().filter(|it| it.contains(cx.view.me()));
        deciders.into_iter().flatten().filter(move |node| {
            let is_fit = |node: &NodeId| cx.can(node, Ability::Store);
            *node != cx.view.me()
                && cx.peers.state(node).can_receive()
                && (is_fit(node) || !self.other_fallbacks().iter().any(is_fit))
        })
    }

    /// Whether other zones coordinate the key's writes too.
    pub fn is_local(&self) -> bool {
        !self.scope.remote.is_empty()
    }

    /// The fallbacks that are fitter to coordinate than this node.
    pub fn fitter_fallbacks(&self) -> Vec<NodeId> {
        if self.cx.health().can(Ability::Read) {
            return Vec::new();
        }
        let mut nodes = self.other_fallbacks();
        nodes.retain(|node| self.cx.can(node, Ability::Store));
        nodes
    }

    pub fn check_first_primary(&self) -> Result<(), PutError> {
        match self.scope.list.primaries.first() {
            Some(first) if self.request.options.require_first_primary && first != self.cx.view.me() => {
                Err(Rejection::FirstPrimaryUnreachable.error(format!(
                    "nothing was stored: {first}, the key's first primary, cannot take the write; retry, or let another node coordinate it"
                )))
            }
            _ => Ok(()),
        }
    }

    /// Whether this node may make the put's dot in a role.
    pub fn allows(&self, role: &ReplicaRole) -> bool {
        match role {
            ReplicaRole::Home => self.is_primary(),
            ReplicaRole::Hint(home) => {
                !self.is_primary() && self.scope.list.primaries.contains(home)
            }
        }
    }

    /// Why this node's disk cannot take the put, if it cannot. A disk that is low on space still takes deletes.
    pub fn lack_of_space(&self) -> Option<String> {
        let fits = self
            .cx
            .store
            .room()
            .takes(self.request.version.is_tombstone());
        (!fits).then(|| format!("the disk of {} is full", self.cx.view.me()))
    }

    pub fn needed(&self) -> Needed {
        self.scope.write_quorum(
            self.properties,
            self.request.options.w,
            self.request.options.pw,
        )
    }

    pub fn into_scope(self) -> Arc<ReplicaScope> {
        self.scope
    }

    /// Zones that must acknowledge; 0 if one is enough, because then a node without a zone is too.
    fn write_zones(&self) -> u8 {
        let zones = self
            .request
            .options
            .zones
            .write_zones
            .unwrap_or(self.properties.zoning.write_zones);
        if zones > 1 { zones } else { 0 }
    }

    /// How many zones have such a primary.
    fn zones_with(&self, test: impl Fn(&&NodeId) -> bool) -> usize {
        let primaries = self
            .scope
            .list
            .primaries
            .iter()
            .chain(self.scope.remote.iter().flatten());
        self.cx
            .view
            .placement()
            .zones_among(primaries.filter(test))
            .len()
    }

    pub fn owners(&self) -> OwnersVersion {
        OwnersVersion {
            placement_hash: self.cx.view.placement().hash(),
            kind: ScopeKind::new(self.properties, self.quorum),
        }
    }

    /// The route of a put that this node coordinates, unless too few nodes are known to take it.
    pub fn checked_route(&self, origin: &PutOrigin) -> Result<PutRoute, PutError> {
        let (role, needed) = (self.role()?, self.needed());
        self.check_first_primary()?;
        if self.is_guarded() && !self.is_primary() {
            return Err(Rejection::TooFewPrimaries.error(
                "nothing was stored: this write depends on what the key holds, so it needs a majority of the key's primaries, and none can take it; retry",
            ));
        }
        self.check_load(needed)?;
        self.check_disks(origin, needed)?;
        // A vote, or the read for a condition, says more exactly what is missing, and the store checks again.
        if self.request.terms.condition.is_none() && !self.is_guarded() {
            self.check_reachable(needed)?;
        }
        Ok(self.route(role))
    }

    pub fn route(&self, role: ReplicaRole) -> PutRoute {
        let view = &self.cx.view;
        let partition = view.partition_of(&self.request.key);
        PutRoute {
            order: Electorate::order(view.placement(), partition, &self.scope, view.me()),
            properties: self.properties.clone(),
            tracker: self.tracker(&role),
            owners: self.owners(),
            write_zones: self.write_zones(),
            role,
        }
    }

    pub fn tracker(&self, role: &ReplicaRole) -> QuorumTracker {
        let (needed, me) = (self.needed(), self.cx.view.me());
        let asked = (self.request.options.dw, self.request.options.ack);
        let mut durable = Durable::of(asked, self.properties, needed.answers, me);
        if self.write_zones() > 0
            || self.cx.vitals.disk.sync_ms >= self.cx.view.settings().fallback_after_ms
            || self.cx.health().is_slow()
        {
            durable = durable.by_everybody();
        }
        let mut list = Cow::Borrowed(&*self.scope.list);
        let reserve = self.spared_fallbacks(needed);
        if !reserve.is_empty() {
            list.to_mut()
                .fallbacks
                .retain(|node| !reserve.contains(node));
        }
        let tracker = QuorumTracker::new(&list, |node| self.is_unlikely(node), needed)
            .with_durable(durable)
            .with_reserve(reserve);
        let tracker = match role {
            ReplicaRole::Hint(home) => tracker.led_by(me, home),
            ReplicaRole::Home => tracker,
        };
        tracker.beside_slow(self.cx.nodes_that(Health::is_slow))
    }

    /// The crowded fallbacks, if the primaries can make the quorum by themselves.
    fn spared_fallbacks(&self, needed: Needed) -> Vec<NodeId> {
        let cx = self.cx;
        let list = &self.scope.list;
        let is_fit = |node: &&NodeId| cx.can(node, Ability::Store);
        let mut crowded = cx.nodes_that(|health| health.has(Ailment::Crowded));
        crowded.retain(|node| {
            self.is_primary()
                && list.fallbacks.contains(node)
                && list.primaries.iter().filter(is_fit).count() >= usize::from(needed.answers)
        });
        crowded
    }

    /// The other primaries that are up, in the order in which they are tried.
    pub fn other_primaries(&self) -> Vec<NodeId> {
        self.candidates(&self.scope.list.primaries)
    }

    /// The other fallbacks that are up, in the order in which they are tried. Other zones are the last resort (invariant 2).
    ///
    /// A guarded write has none: another zone would put it to a vote of its own.
    pub fn other_fallbacks(&self) -> Vec<NodeId> {
        if self.is_guarded() {
            return Vec::new();
        }
        let mut nodes = self.candidates(&self.scope.list.fallbacks);
        nodes.extend(self.candidates(&self.scope.remote.concat()));
        nodes
    }

    fn candidates(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let cx = self.cx;
        let others = nodes
            .iter()
            .filter(|node| *node != cx.view.me() && cx.peers.state(node) != PeerState::Down);
        if self.is_ordered() {
            let is_allowed = |node: &NodeId| {
                !self.request.options.require_first_primary
                    || self.scope.list.primaries.first() == Some(node)
            };
            let others =
                others.filter(|node| is_allowed(node) && cx.peers.state(node).can_receive());
            return others.cloned().collect();
        }
        let fastest = self.request.context.fastest.as_ref();
        let partition = cx.view.partition_of(&self.request.key);
        let mut others: Vec<NodeId> = others.cloned().collect();
        others.sort_by_key(|node| cx.view.is_remote(partition, node));
        let mut others = cx.peers.load.order(others, fastest, cx.now.monotonic);
        others.sort_by_key(|node| !cx.can(node, Ability::Store));
        others
    }

    /// A fallback replaces the first primary that takes nothing, or else the first. That tends to be the same one for all puts of
    /// a key, which matters because hints for two nodes are two records.
    fn role(&self) -> Result<ReplicaRole, PutError> {
        if self.is_primary() {
            return Ok(ReplicaRole::Home);
        }
        let primaries = &self.scope.list.primaries;
        let unlikely = primaries.iter().find(|node| self.is_unlikely(node));
        match unlikely.or(primaries.first()) {
            Some(home) => Ok(ReplicaRole::Hint(home.clone())),
            None => Err(PutError::NotStored("nobody keeps this key".to_owned())),
        }
    }

    /// Whether a node is asked only when there is no other.
    fn is_unlikely(&self, node: &NodeId) -> bool {
        self.cx.peers.state(node) == PeerState::Down || self.is_full(node)
    }

    fn is_full(&self, node: &NodeId) -> bool {
        let health = self.cx.health_of(node);
        health.has(Ailment::Full) || (health.lacks_room() && !self.request.version.is_tombstone())
    }

    pub fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.scope
            .list
            .primaries
            .iter()
            .chain(&self.scope.list.fallbacks)
    }

    /// The primaries that count for PW.
    fn counted_primaries(&self, needed: Needed) -> impl Iterator<Item = &NodeId> {
        self.scope
            .list
            .primaries
            .iter()
            .take(usize::from(needed.among))
    }

    fn check_load(&self, needed: Needed) -> Result<(), PutError> {
        let cx = self.cx;
        let is_busy = |node: &NodeId| cx.peers.load.is_busy(node, cx.now.monotonic);
        let is_free = |node: &&NodeId| {
            *node == cx.view.me() || (!is_busy(node) && cx.peers.state(node) != PeerState::Down)
        };
        if self.nodes().any(is_busy)
            && self.nodes().filter(is_free).count() < usize::from(needed.answers)
        {
            return Err(PutError::Overloaded {
                limit: SHARD_WAITING_MAX,
            });
        }
        Ok(())
    }

    fn check_disks(&self, origin: &PutOrigin, needed: Needed) -> Result<(), PutError> {
        let (w, pw) = (usize::from(needed.answers), usize::from(needed.primaries));
        let has_space = |node: &&NodeId| *node == self.cx.view.me() || !self.is_unlikely(node);
        if !self.nodes().any(|node| self.is_full(node))
            || (self.nodes().filter(has_space).count() >= w
                && self.counted_primaries(needed).filter(has_space).count() >= pw)
        {
            return Ok(());
        }
        let why =
            format!("the disks of too many of the key's nodes are full, w is {w}, pw is {pw}");
        Err(match origin {
            // The forwarding node would take `DiskFull` for a report on this node's disk.
            PutOrigin::Forwarded { .. } => PutError::NotStored(why),
            _ => PutError::DiskFull(why),
        })
    }

    pub fn check_reachable(&self, needed: Needed) -> Result<(), PutError> {
        self.check_without(needed, |node| !self.cx.peers.state(node).can_receive())
    }

    /// Whether the other nodes can make the quorum.
    pub fn check_without(
        &self,
        needed: Needed,
        is_lost: impl Fn(&NodeId) -> bool,
    ) -> Result<(), PutError> {
        let (w, pw) = (usize::from(needed.answers), usize::from(needed.primaries));
        if self.scope.list.primaries.len() < w {
            return Ok(()); // The cluster is too small, which the coordinator reports.
        }
        let me = self.cx.view.me();
        let is_reachable = |node: &&NodeId| *node == me || !is_lost(node);
        let primaries = self.counted_primaries(needed).filter(is_reachable).count();
        let fallbacks = self
            .scope
            .list
            .fallbacks
            .iter()
            .filter(is_reachable)
            .count();
        let reachable = primaries + fallbacks + usize::from(!self.nodes().any(|node| node == me));
        if reachable < w {
            let why = format!("{reachable} nodes that could keep the key can be reached, w is {w}");
            return Err(PutError::NotStored(why));
        }
        if primaries < pw {
            let all = self.counted_primaries(needed).count();
            let why = format!("{primaries} of {all} primaries can be reached, pw is {pw}");
            return Err(PutError::NotStored(why));
        }
        let write_zones = usize::from(self.write_zones());
        if write_zones > 0
            && let zones = self.zones_with(is_reachable)
            && zones < write_zones
        {
            let why = format!(
                "the key's primaries can be reached in {zones} zones, write_zones is {write_zones}"
            );
            return Err(PutError::NotStored(why));
        }
        Ok(())
    }
}
