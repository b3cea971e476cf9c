//! The snapshots, results and effects of a membership node.
//!
//! Invariant: a placement follows from its catalog alone.

use super::gossip::Gossip;
use super::memo::MembershipMemo;
use super::plan::{ChangePlan, PlanError};
use crate::bucket::{Binding, BucketTable, Policy, Properties};
use crate::metadata::catalog::groups::{CHANGE_GROUP, PROGRESS_GROUP};
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::departure::{Departure, DiskId};
use crate::metadata::facts::{NodeFacts, PROTOCOL_MIN, Speaks};
use crate::metadata::journal::StoredItem;
use crate::names::{JoinToken, NodeId};
use crate::previous_release::PreviousRelease;
use crate::ring::partition::Partitions;
use crate::ring::placement::{Leavers, Placement};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An action for the shell; actions are performed in order.
#[derive(Debug, Clone)]
pub enum MembershipEffect {
    /// Store it, and sync, before what follows.
    Store(Vec<StoredItem>),
    /// Services and shards use this from now on.
    Publish(Arc<Snapshot>),
    /// Store, and sync, that the data folder is called this from now on: it is empty and starts over.
    Rename(DiskId),
    Send {
        to: NodeId,
        gossip: Gossip,
    },
    /// Something happened that an operator wants to know.
    Tell(String),
    /// Input from another node, possibly not a member, was rejected. The node can repeat it at will, so logging is rate-limited.
    Stranger(String),
    /// A proposed change was committed, or not.
    Decided {
        id: ProposalId,
        outcome: Result<Box<ChangePlan>, CommitError>,
    },
    /// An event that requires action by an operator.
    Warn(String),
    /// An edit that was made here was overruled by one made at the same time elsewhere.
    Overruled(String),
    /// This node has left the cluster, has handed over all that it held, and a member knows: its process has nothing left to do.
    Left,
}

/// Identifies a proposed change to its proposer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalId(pub u64);

/// What a node knows of the cluster.
#[derive(Debug, Clone)]
pub struct Snapshot {
    pub catalog: Arc<Catalog>,
    pub placement: Arc<Placement>,
    /// The hash of the catalog.
    pub hash: u64,
    /// The data folder of this node.
    pub disk: DiskId,
}

impl Snapshot {
    pub(super) fn of(catalog: Catalog, placement: Arc<Placement>, disk: DiskId) -> Arc<Self> {
        let hash = catalog.hash();
        Arc::new(Self {
            catalog: Arc::new(catalog),
            placement,
            hash,
            disk,
        })
    }
}

/// A feature that nodes of the previous release would not understand.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{what} needs version {needed} of the protocol between nodes, and {lacking:?} {}",
    if *.are_unheard { "have never been heard from, so theirs is not known; start them first" } else { "speak an earlier one; upgrade them first" }
)]
pub struct TooEarly {
    pub what: &'static str,
    pub needed: u32,
    pub lacking: Vec<NodeId>,
    /// None of them has reported its version.
    pub are_unheard: bool,
}

impl Snapshot {
    /// The peer protocol version that all participating nodes support, and that the cluster uses.
    pub fn cluster_version(&self) -> u32 {
        let nodes = self.placement.nodes().iter();
        let versions = nodes.map(|node| self.version_of(node));
        versions.min().unwrap_or(PROTOCOL_MIN)
    }

    /// After an upgrade of all nodes at once, a row may name a lower version than any node that can connect.
    fn version_of(&self, node: &NodeId) -> u32 {
        self.speaks(node).max.max(PROTOCOL_MIN)
    }

    /// The buckets as shards use them.
    pub fn bucket_table(&self) -> BucketTable {
        let mut table = self.catalog.bucket_table();
        let previous_release = self.previous_release();
        for bucket in table.values_mut() {
            bucket.previous_release = previous_release;
            self.apply_plugin_facts(bucket);
        }
        table
    }

    pub fn previous_release(&self) -> PreviousRelease {
        let nodes = self.placement.nodes().iter();
        let reported = nodes.filter_map(|node| self.catalog.node(node));
        PreviousRelease::new(reported.map(|facts| facts.speaks.max))
    }

    /// Lets the default limits of a binding grow with the input.
    pub fn scale(&self, binding: &mut Binding) {
        binding.scaling = self.catalog.scaling_of(binding);
    }

    /// Adds to a bucket what follows from the rows of its plugins: whether puts are parsed, what the validator sees, and which
    /// limits grow.
    pub fn apply_plugin_facts(&self, bucket: &mut Properties) {
        bucket.parses_puts = self.catalog.parses_puts(bucket);
        bucket.validator_level = self.catalog.validator_level(bucket);
        let needs_ancestor = bucket.ancestors > 0 && !bucket.is_typed();
        if let Policy::Resolver(resolver) = &mut bucket.policy {
            bucket.has_built_in_resolver = self.catalog.is_shipped(resolver.digest);
            resolver.needs_ancestor = needs_ancestor;
            self.scale(resolver);
        }
        if let Some(validator) = &mut bucket.validator {
            self.scale(validator);
        }
        if let Some(shadow) = &mut bucket.activation.shadow {
            self.scale(&mut shadow.binding);
        }
    }

    /// The nodes that the change in progress waits for, and how many partitions wait for each of them.
    pub fn awaited(&self) -> BTreeMap<&NodeId, usize> {
        let Self {
            catalog, placement, ..
        } = self;
        let mut awaited = BTreeMap::new();
        for partition in placement.unsettled() {
            let nodes = match placement.is_decided(partition) {
                true => placement.awaited(partition),
                // Every node must first report its progress in the interrupted change.
                false => {
                    let has_reported =
                        |node: &NodeId| catalog.has_reported(node, placement.change());
                    let nodes = placement.nodes().iter();
                    nodes.filter(|node| !has_reported(node)).collect()
                }
            };
            for node in nodes {
                *awaited.entry(node).or_default() += 1;
            }
        }
        awaited
    }

    /// How this node has left the cluster, if it has and still holds its old data.
    pub fn departed(&self, me: &NodeId) -> Option<&Departure> {
        self.catalog.departed(me, self.disk)
    }

    /// The same in words.
    pub fn departure_cause(&self, me: &NodeId) -> Option<String> {
        Some(self.catalog.departure_cause(me, self.departed(me)?))
    }

    /// Whether all messages of a node are accepted: it takes part in the cluster, or the last membership change gave it up and
    /// has not come to its end, or it has left and hands over what it holds. Neither a certificate nor the token nor a row about
    /// it makes a node one of these; every other node may only ask to join (law 13).
    pub fn is_heard(&self, node: &NodeId) -> bool {
        let placement = &self.placement;
        if placement.nodes().binary_search(node).is_ok() || placement.is_draining(node) {
            return true;
        }
        let Some(change) = self.catalog.change() else {
            return false;
        };
        let held = change.before.nodes().iter();
        let members = change.members_before.iter().map(|member| &member.id);
        let mut named = held.chain(members).chain(&change.dead);
        !placement.has_departed(node) && named.any(|named| named == node)
    }

    /// The protocol versions that a node has reported.
    pub fn speaks(&self, node: &NodeId) -> Speaks {
        let facts = self.catalog.node(node);
        facts.map_or_else(Speaks::default, |facts| facts.speaks)
    }

    /// Checks that all participating nodes support a version; the error names those that do not.
    pub fn require(&self, what: &'static str, needed: u32) -> Result<(), TooEarly> {
        let nodes = self.placement.nodes().iter();
        let lacking = nodes.filter(|node| self.version_of(node) < needed);
        let lacking: Vec<NodeId> = lacking.cloned().collect();
        match lacking.is_empty() {
            true => Ok(()),
            false => Err(TooEarly {
                what,
                needed,
                are_unheard: lacking.iter().all(|node| self.catalog.node(node).is_none()),
                lacking,
            }),
        }
    }
}

/// This node's identity and its means of joining.
#[derive(Debug, Clone)]
pub struct NodeIdentity {
    pub me: NodeId,
    pub facts: NodeFacts,
    /// The secret that admits nodes; none: no node joins automatically here.
    pub token: Option<JoinToken>,
    pub partitions: Partitions,
}

/// How far a shard is with one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartitionStage {
    Copied,
    Released,
    /// The shard has no misplaced replicas of it left.
    Drained,
}

/// Why a commit failed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    #[error(transparent)]
    Plan(#[from] PlanError),
    #[error(transparent)]
    Edit(#[from] EditError),
    #[error(
        "the next plan has the number {found}, not {expected}: look at it without `--commit`, and commit it by its number"
    )]
    Overtaken { expected: u64, found: u64 },
    /// Members do not wait until a non-participating node knows what has moved: its change could name an owner that has given its
    /// copies away.
    #[error(
        "{0} is not a member of the cluster, and may not know where everything is; ask a member"
    )]
    Outsider(NodeId),
    /// The rest may be on the other side of a network partition, and change the members there.
    #[error(
        "only {agreeing} of {of} nodes have confirmed that they know nothing newer, and {needed} are needed; bring the others back, or commit it with `force`: then deletes may come back, and no deleted key is reaped until the nodes that were given up are members again or are removed once more"
    )]
    Minority {
        agreeing: usize,
        needed: usize,
        of: usize,
    },
    #[error(
        "{0:?} did not answer either, and the policy replaces no member while several are away"
    )]
    SeveralAway(Vec<NodeId>),
    #[error("{0} answers again, and is not replaced")]
    Returned(NodeId),
    #[error("{0} changes of the members wait for a majority already; try again in a moment")]
    Busy(usize),
}

/// The placement that follows from a catalog; a newcomer without one holds everything, alone, and serves nothing.
pub(super) fn placement_of(
    catalog: &Catalog,
    identity: &NodeIdentity,
    last: Option<&Snapshot>,
    memo: &dyn MembershipMemo,
) -> Placement {
    let Some(change) = catalog.change() else {
        return Placement::alone(identity.partitions, identity.me.clone());
    };
    let is_same =
        |last: &Snapshot, group| last.catalog.group_hash(group) == catalog.group_hash(group);
    let placement = match last.filter(|last| is_same(last, CHANGE_GROUP)) {
        Some(last) if is_same(last, PROGRESS_GROUP) => Placement::clone(&last.placement),
        Some(last) => last.placement.advanced(catalog.progress()),
        None => {
            let begin = || {
                Placement::new(change, BTreeMap::new()).expect("a decoded change has good members")
            };
            let begun = memo.placement(catalog.group_hash(CHANGE_GROUP), &begin);
            let progress = catalog.progress();
            if progress.is_empty() {
                begun
            } else {
                begun.advanced(progress)
            }
        }
    };
    let owing = catalog.overruled().owing();
    let placement = match *placement.owing() == owing {
        true => placement,
        false => placement.owed_by(owing),
    };
    // A node that a change waits for is accepted until the change ends: it may have left by an earlier, cancelled change.
    let mut departed = leavers_of(catalog, identity);
    if !placement.is_settled() {
        departed.retain(|node| !placement.nodes().contains(node));
    }
    let draining = catalog.draining_nodes();
    let refills = catalog.refills_among(placement.nodes());
    placement
        .with_leavers(Leavers { departed, draining })
        .with_refills(refills)
}

/// The nodes whose messages all nodes drop, including this node if its disk has departed.
fn leavers_of(catalog: &Catalog, identity: &NodeIdentity) -> BTreeSet<NodeId> {
    let mut departed = catalog.departed_nodes();
    let (me, disk) = (&identity.me, identity.facts.disk);
    if catalog.departed(me, disk).is_some() {
        departed.insert(me.clone());
    }
    departed
}
