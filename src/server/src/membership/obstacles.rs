//! What removals, refills and moves wait for, and what an operator can do about it (invariants 18, 19).
//!
//! The command line and the console show these texts as they are. Asks no other node.
//!
//! Invariant: no remedy uses force on a member or deletes its data folder, so the checks for last copies still apply.

use super::attention;
use super::handle::MembershipHandle;
use super::reachability::Reachability;
use rejoin_core::health::{Ability, Ailment, Health};
use rejoin_core::membership::blockers::{self, MoveRole};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use rejoin_core::ring::replicas::Replicas;
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};

/// The most nodes that one remedy names. Each of them repeats it.
const NODES_PER_COMMAND: usize = 32;

/// All that is in the way, as this node sees it. Sick nodes come first.
pub fn obstacles(
    membership: &MembershipHandle,
    reachability: &Reachability,
) -> Vec<proto::Obstacle> {
    let snapshot = membership.snapshot();
    let pending = PendingWork::new(&snapshot);
    let mut all = Vec::new();
    let mut down = Vec::new();
    for node in snapshot.placement.nodes() {
        if reachability.reaches(node) {
            let ailments = reachability.health_of(node).ailments();
            all.extend(ailments.map(|ailment| pending.behind_sick(node, ailment)));
        } else {
            down.push(pending.behind_down(node));
        }
    }
    all.extend(down);
    if let Some(hold) = membership.policy_hold() {
        all.push(obstacle(
            Some(&hold.node),
            "policy",
            &[DelayedWork::MemberRemoval],
            format!(
                "The policy does not replace {}, because {}.",
                hold.node, hold.reason
            ),
            format!("{}.", hold.remedy),
        ));
    }
    all.extend(pending.behind_refills());
    all.extend(pending.behind_former_members());
    all.extend(pending.behind_move());
    all
}

/// The name of an ailment in JSON and in metrics.
pub fn ailment_name(ailment: Ailment) -> &'static str {
    match ailment {
        Ailment::NearlyFull => "nearly_full",
        Ailment::Full => "full",
        Ailment::FailingReads => "failing_reads",
        Ailment::SlowSyncs => "slow_syncs",
        Ailment::Damaged => "damaged",
        Ailment::NoProgress => "no_progress",
        Ailment::Crowded => "crowded",
    }
}

#[derive(Clone, Copy)]
enum DelayedWork {
    Move,
    MemberRemoval,
    Refill,
    QuorumChange,
    KeyRemoval,
    BucketRemoval,
}

impl DelayedWork {
    fn name_and_text(self) -> (&'static str, &'static str) {
        match self {
            Self::Move => ("move", "moving partitions"),
            Self::MemberRemoval => ("member_removal", "removing a member"),
            Self::Refill => ("refill", "finishing a refill"),
            Self::QuorumChange => ("quorum_change", "changing a bucket's quorums"),
            Self::KeyRemoval => ("key_removal", "removing deleted and expired keys"),
            Self::BucketRemoval => (
                "bucket_removal",
                "clearing what it still holds of removed buckets",
            ),
        }
    }
}

/// The work that is under way, and the nodes that it needs.
struct PendingWork<'a> {
    snapshot: &'a Snapshot,
    movers: BTreeMap<NodeId, MoveRole>,
    awaited: BTreeMap<&'a NodeId, usize>,
    refillers: BTreeSet<NodeId>,
    removes_member: bool,
    changes_quorums: bool,
    has_removed_buckets: bool,
}

impl<'a> PendingWork<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let Snapshot {
            catalog, placement, ..
        } = snapshot;
        let awaited = snapshot.awaited();
        let mut movers = blockers::roles(catalog, placement);
        for node in awaited.keys().copied().chain(placement.owing()) {
            movers.entry(node.clone()).or_insert(MoveRole::Sender);
        }
        Self {
            snapshot,
            movers,
            awaited,
            refillers: refillers(snapshot),
            removes_member: placement.nodes().len() > placement.members().len()
                || catalog
                    .change()
                    .is_some_and(|change| !change.dead.is_empty()),
            changes_quorums: catalog
                .buckets()
                .any(|(_, bucket)| bucket.open_transition().is_some()),
            has_removed_buckets: !catalog.removed_buckets().is_empty(),
        }
    }

    /// The work that waits for a node. One that is down has no health.
    fn delayed_by(&self, node: &NodeId, health: Option<Health>) -> Vec<DelayedWork> {
        let cannot = |ability: Ability| health.is_none_or(|health| !health.can(ability));
        // A damaged record stops only its own partition, and nobody else knows which that is.
        let is_damaged = health.is_some_and(|health| health.has(Ailment::Damaged));
        let blocks =
            |role: &MoveRole| is_damaged || health.is_none_or(|health| role.is_blocked_by(health));
        let blocks_move = self.movers.get(node).is_some_and(blocks);
        let blocks_upkeep = is_damaged || cannot(Ability::Upkeep);
        [
            (DelayedWork::Move, blocks_move),
            (
                DelayedWork::MemberRemoval,
                blocks_move && self.removes_member,
            ),
            (
                DelayedWork::Refill,
                blocks_upkeep && self.refillers.contains(node),
            ),
            (
                DelayedWork::QuorumChange,
                blocks_upkeep && self.changes_quorums,
            ),
            (DelayedWork::KeyRemoval, blocks_upkeep),
            (
                DelayedWork::BucketRemoval,
                self.has_removed_buckets && cannot(Ability::Delete),
            ),
        ]
        .into_iter()
        .filter_map(|(work, waits)| waits.then_some(work))
        .collect()
    }

    fn behind_down(&self, node: &NodeId) -> proto::Obstacle {
        obstacle(
            Some(node),
            "down",
            &self.delayed_by(node, None),
            format!("{node} cannot be reached."),
            format!(
                "Start it, or repair its network. If it will not come back, run `rejoin cluster remove {node}` and keep its data folder."
            ),
        )
    }

    fn behind_sick(&self, node: &NodeId, ailment: Ailment) -> proto::Obstacle {
        let give_up =
            format!("If that fails, run `rejoin cluster remove {node}` and keep its data folder.");
        let (reason, remedy) = match ailment {
            Ailment::NearlyFull => (
                "takes no new values, because its disk is nearly full",
                if self.snapshot.placement.members().iter().any(|member| member.id == *node) {
                    format!("Free space on its disk, or enlarge it. Or add a node, and then run `rejoin cluster leave {node}`.")
                } else {
                    "It is leaving; keep it running. The nodes that take its partitions need room.".to_owned()
                },
            ),
            Ailment::Full => (
                "takes no writes, because its disk is full",
                format!("Free space on its disk, or enlarge it, but do not delete files of its database. {give_up}"),
            ),
            Ailment::FailingReads => ("has a disk whose reads take seconds, or fail", format!("Check its disk, its load and its log. {give_up}")),
            Ailment::SlowSyncs => (
                "has a disk whose syncs take seconds",
                "Check its disk, and what else writes to it. If several nodes are slow, lower the load or add nodes.".to_owned(),
            ),
            Ailment::Damaged => (
                "has damaged records",
                "Keep the other owners up, and run `rejoin cluster scrub --now` at that node. If there is no other copy, restore a backup. If the node uses RocksDB, see \"A damaged block of RocksDB\" in the manual instead.".to_owned(),
            ),
            Ailment::Crowded => ("has little free space beside its hints, and keeps only those that a write needs", "Bring back the nodes that they are for, and then run `rejoin cluster repair --now` at each.".to_owned()),
            Ailment::NoProgress => ("answers, but exchanges with it make no progress", "Check its log, its load and the link to it.".to_owned()),
        };
        let delayed = self.delayed_by(node, Some(ailment.into()));
        obstacle(
            Some(node),
            ailment_name(ailment),
            &delayed,
            format!("{node} {reason}."),
            remedy,
        )
    }

    fn behind_refills(&self) -> Vec<proto::Obstacle> {
        let refilling = self.snapshot.placement.refills().keys();
        let mut all: Vec<proto::Obstacle> = refilling
            .filter(|node| self.movers.contains_key(*node) || self.changes_quorums)
            .map(|node| {
                let moving = self.movers.contains_key(node).then_some(DelayedWork::Move);
                obstacle(
                    Some(node),
                    "refilling",
                    &Vec::from_iter(moving.into_iter().chain(self.quorum_change())),
                    format!("{node} is being refilled."),
                    "Keep it and the other owners running.".to_owned(),
                )
            })
            .collect();
        if attention::partitions_lost(self.snapshot) > 0 {
            all.push(obstacle(
                None,
                "lost",
                &[DelayedWork::Refill],
                "Some partitions have no whole copy on any member.".to_owned(),
                "Restore a backup. `rejoin cluster accept-loss` lists the buckets, and changes nothing.".to_owned(),
            ));
        }
        all
    }

    fn behind_move(&self) -> Option<proto::Obstacle> {
        let Snapshot {
            catalog, placement, ..
        } = self.snapshot;
        if catalog.policy().paused && !placement.is_complete() {
            let mut delayed = vec![DelayedWork::Move, DelayedWork::KeyRemoval];
            delayed.extend(self.removes_member.then_some(DelayedWork::MemberRemoval));
            delayed.extend(self.quorum_change().filter(|_| !placement.is_settled()));
            return Some(obstacle(
                None,
                "paused",
                &delayed,
                "Transfers are paused.".to_owned(),
                "`rejoin cluster policy --paused false` resumes them.".to_owned(),
            ));
        }
        let (node, _) = self
            .awaited
            .iter()
            .max_by_key(|(_, partitions)| **partitions)?;
        let mut delayed = vec![DelayedWork::KeyRemoval];
        delayed.extend(self.quorum_change());
        let mut remedy = "If the move stalls, run `rejoin cluster status` and `rejoin cluster transfers` at that node.".to_owned();
        if placement.lacks_copies() {
            remedy += " If requests slow it down, raise `refill_rate_min` on all nodes.";
        }
        Some(obstacle(
            Some(*node),
            "moving",
            &delayed,
            format!("Partitions are moving, and {node} has the most left."),
            remedy,
        ))
    }

    fn behind_former_members(&self) -> Vec<proto::Obstacle> {
        let Snapshot {
            catalog, placement, ..
        } = self.snapshot;
        let mut all = Vec::new();
        if placement.is_switched_everywhere() {
            for node in catalog.draining_nodes().union(placement.owing()) {
                let mut delayed = vec![DelayedWork::MemberRemoval, DelayedWork::KeyRemoval];
                if placement.owing().contains(node) {
                    delayed.extend(self.quorum_change());
                }
                all.push(obstacle(
                    Some(node),
                    "draining",
                    &delayed,
                    format!("{node} is handing over its remaining records and hints."),
                    "Keep it running. Their owners must be up and have room.".to_owned(),
                ));
            }
        }
        let mut delayed = vec![DelayedWork::KeyRemoval];
        delayed.extend(self.quorum_change());
        let unproven = catalog.change().into_iter().flat_map(|it| &it.unproven);
        for nodes in Vec::from_iter(unproven).chunks(NODES_PER_COMMAND) {
            let names = Vec::from_iter(nodes.iter().map(|node| node.as_str())).join(" ");
            // These nodes still count for a majority, so there may be none without force.
            let remedy = format!(
                "If the data folders will never be used again, confirm that with `rejoin cluster remove {names} --force`. Or let each node rejoin with an empty folder."
            );
            all.extend(nodes.iter().map(|node| {
                obstacle(
                    Some(*node),
                    "unconfirmed",
                    &delayed,
                    format!(
                        "{node} was removed without a majority, and could bring deleted keys back."
                    ),
                    remedy.clone(),
                )
            }));
        }
        all
    }

    /// A change of quorums ends only when the owners are certain and whole.
    fn quorum_change(&self) -> Option<DelayedWork> {
        self.changes_quorums.then_some(DelayedWork::QuorumChange)
    }
}

/// The nodes with an open refill, and those that share a partition with one. A refill closes once it has taken from them all.
fn refillers(snapshot: &Snapshot) -> BTreeSet<NodeId> {
    let placement = &snapshot.placement;
    let open = placement.open_refills();
    if open.is_empty() {
        return BTreeSet::new();
    }
    let kinds: BTreeSet<Replicas> = snapshot
        .catalog
        .buckets()
        .map(|(_, bucket)| bucket.replicas())
        .collect();
    placement
        .partitions()
        .all()
        .flat_map(|partition| {
            kinds
                .iter()
                .map(move |n| placement.primaries(partition, *n))
        })
        .filter(|owners| owners.iter().any(|node| open.contains_key(node)))
        .flatten()
        .collect()
}

fn obstacle(
    node: Option<&NodeId>,
    cause: &str,
    delayed: &[DelayedWork],
    reason: String,
    remedy: String,
) -> proto::Obstacle {
    let (names, texts): (Vec<&str>, Vec<&str>) =
        delayed.iter().map(|work| work.name_and_text()).unzip();
    proto::Obstacle {
        node: node.map(NodeId::to_string).unwrap_or_default(),
        cause: cause.to_owned(),
        delays: names.into_iter().map(str::to_owned).collect(),
        reason,
        effect: if texts.is_empty() {
            "Nothing waits for it.".to_owned()
        } else {
            format!("This delays: {}.", texts.join("; "))
        },
        remedy,
    }
}
