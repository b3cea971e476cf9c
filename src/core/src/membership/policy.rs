//! Automatic membership changes, and the node that makes them (Dynamo 4.8.1; assisted membership).
//!
//! One node acts at a time: the first member by name that the others do not suspect. Should two act at once, their catalogs merge
//! and one change wins. Commits nothing itself.
//!
//! Invariant: nothing happens while the policy is paused; no node is given up by fewer than two observers, nor by a minority, nor
//! while that could lose an acknowledged write. No ailment makes the policy give a node up.

use super::blockers::{SickNodes, blockers, is_out_of_room};
use super::copies;
use super::opinions::Opinions;
use super::plan::{Requester, Wish, is_uninvolved, plan};
use super::zone_rules;
use crate::bucket::zones::Zoning;
use crate::health::Ailment;
use crate::limits::REPLACE_AFTER_MS_MIN;
use crate::metadata::catalog::Catalog;
use crate::metadata::facts::MembershipPolicy;
use crate::names::{Millis, NodeId};
use crate::ring::change::RingChange;
use crate::ring::member::{self, Member};
use crate::ring::placement::Placement;
use std::collections::{BTreeMap, BTreeSet};

/// Fewer observers than this prove nothing: it may be their own link.
const OBSERVERS_MIN: usize = 2;

/// The inputs of a policy decision.
pub struct PolicyView<'a> {
    pub me: &'a NodeId,
    pub catalog: &'a Catalog,
    pub placement: &'a Placement,
    pub opinions: &'a Opinions,
    pub unreachable: &'a BTreeSet<NodeId>,
    pub sick: &'a SickNodes,
    /// Nodes that want to join, can store values, have been known for long enough, and were in contact recently.
    pub ready: &'a BTreeSet<NodeId>,
    /// More newcomers are likely to follow.
    pub is_gathering: bool,
    /// When this node last missed more than one member.
    pub several_away_at: Option<Millis>,
    pub now: Millis,
}

/// Why the policy leaves a member that is overdue to the operator. Any caller may read it, so it names no bucket.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the policy does not replace {node}, because {reason}. {remedy}")]
pub struct PolicyHold {
    pub node: NodeId,
    pub reason: String,
    pub remedy: &'static str,
}

impl PolicyHold {
    /// A hold that protects the copies on nodes that are away.
    pub fn new(node: NodeId, reason: String) -> Self {
        Self {
            node,
            reason,
            remedy: "Bring the nodes back, or remove those whose disks are gone for good",
        }
    }
}

/// The placement that a removal would start. It is kept during a hold, because a large ring takes long to assign.
#[derive(Debug, Default)]
pub struct RemovalForecast {
    /// The hash of the placement that it starts from, and the removal.
    basis: Option<(u64, Wish)>,
    placement: Option<Placement>,
}

impl RemovalForecast {
    /// A sick node that could not do its part.
    fn blocker(&mut self, view: &PolicyView<'_>, wish: &Wish) -> Option<NodeId> {
        if view.sick.is_empty() {
            return None;
        }
        let basis = Some((view.placement.hash(), wish.clone()));
        if self.basis != basis {
            // Only the owners matter here. The proposal makes the checks that force skips.
            let asked = Requester {
                by: view.me.clone(),
                at_ms: 0,
                force: true,
                has_majority: true,
            };
            let change = plan(view.catalog, view.placement, wish, asked).ok()?.change;
            self.placement = Placement::new(&change, BTreeMap::new()).ok();
            self.basis = basis;
        }
        blockers(view.catalog, self.placement.as_ref()?, view.sick).pop()
    }
}

/// What this node has to commit now, if anything. Every node reports a hold, whether or not it is the one that acts.
pub fn decide(
    view: &PolicyView<'_>,
    forecast: &mut RemovalForecast,
) -> Result<Option<Wish>, PolicyHold> {
    let policy = view.catalog.policy();
    let Some(change) = view.catalog.change().filter(|_| !policy.paused) else {
        return Ok(None);
    };
    // A row may hold a value below the minimum that an operator may set.
    if let Some(window_ms) = policy
        .replace_after_ms
        .map(|ms| ms.max(REPLACE_AFTER_MS_MIN))
        && let Some((gone, is_confirmed)) = view.overdue(change, window_ms)
    {
        let wish = view
            .replacement(change, gone, window_ms)
            .map_err(|reason| PolicyHold::new(gone.clone(), reason))?;
        view.check_health(gone, &wish, forecast)?;
        if is_confirmed {
            return Ok(view.is_first().then_some(wish));
        }
    }
    Ok(if view.is_first() {
        admission(view, change, &policy)
    } else {
        None
    })
}

/// Why the policy does not admit a newcomer with this zone, if it does not.
pub fn doubt_about_zone(catalog: &Catalog, zone: &str) -> Option<String> {
    let members = &catalog.change()?.members;
    if members.iter().any(|member| member.zone == zone) {
        return None;
    }
    if let Err(error) = zone_rules::check_spelling(zone, members) {
        return Some(error.to_string());
    }
    let mut buckets = catalog.buckets();
    buckets.find(|(_, bucket)| bucket.zoning != Zoning::default())?;
    Some(if zone.is_empty() {
        "it has no zone, and a bucket relies on zones; set its `zone`, and restart it".to_owned()
    } else {
        format!(
            "no member is in its zone {zone:?}, and a bucket relies on zones; correct its `zone` and restart it, or add the zone with `rejoin cluster join --zone`"
        )
    })
}

fn admission(
    view: &PolicyView<'_>,
    change: &RingChange,
    policy: &MembershipPolicy,
) -> Option<Wish> {
    if !policy.auto_join || view.is_gathering || view.ready.is_empty() {
        return None;
    }
    let is_settled = view.placement.is_settled();
    if !is_settled && !is_out_of_room(view.catalog, view.placement, view.sick) {
        return None;
    }
    // In a full ring the plan for one more says why it is refused.
    let space = view
        .placement
        .partitions()
        .members_max()
        .saturating_sub(change.members.len())
        .max(1);
    let nodes: BTreeSet<NodeId> = view
        .ready
        .iter()
        .filter(|node| is_settled || is_uninvolved(view.placement, node))
        .take(space)
        .cloned()
        .collect();
    (!nodes.is_empty()).then_some(Wish::Join(nodes))
}

impl PolicyView<'_> {
    /// Whether this node is the one that acts.
    pub fn is_first(&self) -> bool {
        let present = self.placement.members().iter().map(|member| &member.id);
        let mut present = present.filter(|id| !self.unreachable.contains(*id));
        present.next() == Some(self.me)
    }

    /// A member that this node has missed for the whole window, and whether enough others have too.
    fn overdue<'a>(&self, change: &'a RingChange, window_ms: u64) -> Option<(&'a NodeId, bool)> {
        let members = &change.members;
        let mut missed = members
            .iter()
            .map(|member| &member.id)
            .filter(|id| self.unreachable.contains(*id));
        missed.find_map(|suspect| {
            let mut observers = self.opinions.observers(suspect, window_ms, self.now);
            observers.retain(|id| *id != suspect && member::position(members, id).is_some());
            let is_confirmed =
                observers.len() >= OBSERVERS_MIN && 2 * observers.len() > members.len() - 1;
            observers
                .contains(&self.me)
                .then_some((suspect, is_confirmed))
        })
    }

    /// Beside a disk in trouble, the missing member may have the last good copy, or may only be as overloaded as the others. A lack
    /// of room holds back a removal, but not a newcomer, which brings room.
    fn check_health(
        &self,
        gone: &NodeId,
        wish: &Wish,
        forecast: &mut RemovalForecast,
    ) -> Result<(), PolicyHold> {
        let troubles = [Ailment::FailingReads, Ailment::SlowSyncs, Ailment::Damaged];
        let troubled = self.sick.iter().find(|(node, health)| {
            *node != gone
                && self.placement.nodes().contains(*node)
                && troubles.iter().any(|ailment| health.has(*ailment))
        });
        if let Some((node, _)) = troubled {
            return Err(PolicyHold {
                node: gone.clone(),
                reason: format!("the disk of {node} is slow, failing or damaged"),
                remedy: "Bring the missing member back, or repair that disk first",
            });
        }
        if matches!(wish, Wish::Remove(_))
            && let Some(node) = forecast.blocker(self, wish)
        {
            return Err(PolicyHold {
                node: gone.clone(),
                reason: format!(
                    "{node} is full or makes no progress, and could not finish the removal"
                ),
                remedy: "Bring the missing member back, free space, or start a new node",
            });
        }
        Ok(())
    }

    /// A newcomer takes the place of a dead member, preferably one of its zone. Without one its copies go to the others. The error
    /// says why neither is safe.
    fn replacement(
        &self,
        change: &RingChange,
        gone: &NodeId,
        window_ms: u64,
    ) -> Result<Wish, String> {
        if self
            .several_away_at
            .is_some_and(|at| self.now.since(at) < window_ms)
        {
            return Err(
                "several members have failed together, and may hold the only copies of some writes"
                    .to_owned(),
            );
        }
        let is_recovering = !change.dead.is_empty() && !self.placement.is_settled();
        if is_recovering || self.placement.refills().keys().any(|node| node != gone) {
            return Err("the copies of another node are still being restored".to_owned());
        }
        if copies::sole_witnesses(self.catalog, self.placement, &[gone], self.unreachable).is_some()
        {
            return Err("it may hold the only copy of some writes: a bucket's W is 1, or another node has been emptied meanwhile".to_owned());
        }
        let zone_of = |node| {
            self.catalog
                .node(node)
                .map_or("", |facts| facts.zone.as_str())
        };
        let new = self
            .ready
            .iter()
            .find(|node| zone_of(node) == self.placement.zone_of(gone))
            .or(self.ready.first());
        let mut members = change.members.clone();
        members.retain(|member| member.id != *gone);
        members.extend(new.map(|node| Member {
            zone: zone_of(node).to_owned(),
            ..Member::new(node.clone())
        }));
        let loses_copies = |n| copies::count(n, &members) < copies::count(n, &change.members);
        let mut buckets = self.catalog.buckets();
        if buckets.any(|(_, bucket)| loses_copies(bucket.chosen_replicas())) {
            return Err(
                "a bucket would have fewer copies, and no suitable node waits to join".to_owned(),
            );
        }
        let gone = gone.clone();
        Ok(match new.cloned() {
            Some(new) => Wish::Replace { gone, new },
            None => Wish::Remove([gone].into()),
        })
    }
}
