//! The replicas that a request waits for, and the zones that get a write in the background (Dynamo 4.6).
//!
//! Knows nothing of which nodes can be reached.
//!
//! Invariant: every primary of the partition is in the list or in one of the remote zones, so a write reaches all of them.

use super::quorum::{Needed, SlotGroup};
use crate::bucket::Properties;
use crate::bucket::transition::ZonedTransition;
use crate::bucket::zones::QuorumScope;
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use crate::ring::placement::{Placement, PreferenceList};
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The nodes of one partition, as the requests of one kind at one node use them.
#[derive(Debug)]
pub struct ReplicaScope {
    /// The nodes that are asked directly.
    pub list: Arc<PreferenceList>,
    /// For each other zone, its primaries by rank.
    pub remote: Vec<Vec<NodeId>>,
    /// The primaries that an open transition adds.
    pub added: Vec<NodeId>,
    /// How many primaries, from the top of the list, the bucket's present settings choose.
    chosen: u8,
    /// The least default quorum: a majority if the request is global and the replicas are per zone, or else 0.
    floor: u8,
    /// During a transition, sets of primaries that hold the earlier writes, with one bit for each index in the list.
    earlier: Vec<u32>,
}

/// All that a scope depends on, apart from the placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ScopeKind {
    pub all: Replicas,
    chosen: Replicas,
    settled: Replicas,
    /// For a local request, the replicas that the zone needs to serve it.
    local: Option<u8>,
    transition: Option<ZonedTransition>,
}

impl ScopeKind {
    pub fn new(properties: &Properties, scope: QuorumScope) -> Self {
        let Properties { r, w, pr, pw, .. } = *properties;
        let is_local = scope == QuorumScope::Local && properties.zoning.is_per_zone;
        Self {
            all: properties.replicas(),
            chosen: properties.chosen_replicas(),
            settled: properties.settled_replicas(),
            local: is_local.then(|| r.max(w).max(pr).max(pw)),
            transition: properties.open_transition().and_then(|open| open.zoned),
        }
    }
}

impl ReplicaScope {
    /// `whole` is the partition's preference list for `kind.all`.
    pub fn new(
        placement: &Placement,
        partition: PartitionId,
        me: &NodeId,
        kind: ScopeKind,
        whole: Arc<PreferenceList>,
    ) -> Self {
        let settled = placement.primaries(partition, kind.settled);
        let added = whole
            .primaries
            .iter()
            .filter(|node| !settled.contains(node))
            .cloned()
            .collect();
        if kind.all.per_zone == 0 {
            return Self {
                chosen: whole.primaries.len() as u8,
                list: whole,
                remote: Vec::new(),
                added,
                floor: 0,
                earlier: Vec::new(),
            };
        }
        let zone_of = |node: &NodeId| placement.zone_in(partition, node);
        let zone = zone_of(me);
        let mut chosen = placement.primaries(partition, kind.chosen);
        // A zone that is still joining, or is too small, has no quorum of its own.
        let nearby = chosen.iter().filter(|node| zone_of(node) == zone).count();
        let is_local = kind
            .local
            .is_some_and(|needed| nearby >= usize::from(needed));
        let is_in_scope = |node: &NodeId| !is_local || zone_of(node) == zone;
        chosen.retain(is_in_scope);

        let mut list = PreferenceList::clone(&whole);
        let mut remote: BTreeMap<&str, Vec<NodeId>> = BTreeMap::new();
        // Spread replicas are in any zone, so a bucket that still has some asks all zones.
        if kind.all.spread == 0 {
            for node in list.primaries.extract_if(.., |node| !is_in_scope(node)) {
                remote.entry(zone_of(&node)).or_default().push(node);
            }
            list.fallbacks = placement.fallbacks(partition, |node| {
                is_in_scope(node) && !whole.primaries.contains(node)
            });
        }
        list.primaries.sort_by_key(|node| {
            chosen
                .iter()
                .position(|other| other == node)
                .unwrap_or(usize::MAX)
        });

        let mut earlier = Vec::new();
        // Majorities of the same replicas overlap, whatever R and W were.
        if let Some(transition) = kind.transition.filter(|open| is_local || open.is_moving) {
            for part in transition.earlier().parts() {
                let mut nodes = placement.primaries(partition, part);
                nodes.retain(|node| part.per_zone == 0 || is_in_scope(node));
                let slots = list
                    .primaries
                    .iter()
                    .enumerate()
                    .filter(|(_, node)| nodes.contains(node));
                earlier.push(slots.map(|(index, _)| 1 << index).sum());
            }
        }
        let chosen = chosen.len() as u8;
        Self {
            list: Arc::new(list),
            remote: remote.into_values().collect(),
            added,
            chosen,
            floor: if is_local || kind.chosen.per_zone == 0 {
                0
            } else {
                chosen / 2 + 1
            },
            earlier,
        }
    }

    /// The quorum of a read that names these in place of its bucket's.
    pub fn read_quorum(&self, properties: &Properties, r: Option<u8>, pr: Option<u8>) -> Needed {
        Needed::new(
            r.unwrap_or(self.raised(properties.r)),
            pr.unwrap_or(self.raised(properties.pr)),
        )
    }

    /// The quorum of a write. A node that has seen the end of a transition reads only the replicas that stay, so only those
    /// count for PW.
    pub fn write_quorum(&self, properties: &Properties, w: Option<u8>, pw: Option<u8>) -> Needed {
        let mut needed = Needed::new(
            w.unwrap_or(self.raised(properties.w)),
            pw.unwrap_or(self.raised(properties.primaries_to_write())),
        );
        if let Some(open) = properties.open_transition()
            && needed.primaries > 0
        {
            let kept = if open.zoned.is_some() {
                self.chosen
            } else {
                open.kept
            };
            needed.among = kept.max(needed.primaries);
        }
        needed
    }

    /// What a read needs during a transition with replicas per zone: its quorum among the new replicas, and enough of the earlier
    /// ones to overlap each write that they acknowledged.
    pub fn read_groups(&self, properties: &Properties, needed: Needed) -> Vec<SlotGroup> {
        let Some(open) = properties
            .open_transition()
            .filter(|_| !self.earlier.is_empty())
        else {
            return Vec::new();
        };
        let earlier = self.earlier.iter().map(|&slots| {
            let answers = open.answers(slots.count_ones() as usize);
            SlotGroup {
                slots,
                answers,
                primaries: if needed.primaries == 0 { 0 } else { answers },
            }
        });
        let present = SlotGroup {
            slots: (1 << self.chosen) - 1,
            answers: needed.answers,
            primaries: needed.primaries,
        };
        earlier.chain([present]).collect()
    }

    /// The primaries of all zones.
    pub fn primaries(&self) -> impl Iterator<Item = &NodeId> {
        self.list
            .primaries
            .iter()
            .chain(self.remote.iter().flatten())
    }

    /// Whether these primaries, each with the whole partition, would do for a default read.
    pub fn is_read_quorum(&self, properties: &Properties, is_in: impl Fn(&NodeId) -> bool) -> bool {
        let primaries = &self.list.primaries;
        let slots: u32 = primaries
            .iter()
            .enumerate()
            .filter(|(_, node)| is_in(node))
            .map(|(index, _)| 1 << index)
            .sum();
        let needed = self.read_quorum(properties, None, None);
        let widened = needed.widened(properties, primaries.len());
        let suffice = |slots: u32, answers: u8, primaries: u8| {
            slots.count_ones() >= answers.max(primaries).into()
        };
        suffice(slots, widened.answers, widened.primaries)
            && self
                .read_groups(properties, needed)
                .iter()
                .all(|group| suffice(slots & group.slots, group.answers, group.primaries))
            && primaries
                .iter()
                .any(|node| is_in(node) && !self.added.contains(node))
    }

    fn raised(&self, quorum: u8) -> u8 {
        if quorum == 0 {
            0
        } else {
            quorum.max(self.floor)
        }
    }
}
