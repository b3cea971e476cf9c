//! What nodes believe about the owners, held against the laws; and the end, when they all have to agree.
//!
//! Invariant: a view is judged when a node begins to work by it, not when somebody asks.

use super::history::Check;
use super::world::Node;
use super::world::World;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::policy::doubt_about_zone;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::Storage as _;
use rejoin_core::ring::change::{Holders, RingChange};
use rejoin_core::ring::partition::PartitionId;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::preference::Ring;
use rejoin_core::ring::replicas::Replicas;
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::shell::Shell as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Time in which a healed cluster has to come to rest: several retries of whatever had failed.
const REUNION_MS: u64 = 180_000;
/// Longer than a policy waits for company before it lets a newcomer in.
const STEP_MS: u64 = 4_000;

impl World {
    /// A node works by this from now on.
    pub fn check_owners(&mut self, node: usize, snapshot: &Snapshot) {
        let Some(change) = snapshot.catalog.change() else {
            return; // It serves nothing yet.
        };
        let zones = (0..self.setup.plan.zones).map(|node| self.setup.plan.zone_of(node));
        self.drained_zones
            .extend(zones.filter(|zone| change.members.iter().all(|member| member.zone != *zone)));
        let placement = self.shown_placement(snapshot);
        let before = match change.members_before.is_empty() {
            true => usize::MAX,
            false => change.members_before.len(),
        };
        self.cluster
            .trace
            .note(self.cluster.now_ms, &placement.hash().to_be_bytes(), || {
                format!("n{node} works by {}", shown(&placement))
            });
        for key in 0..self.setup.plan.keys.len() {
            let n = self.replicas_by(snapshot, key);
            let partition = placement.partition_of(&self.setup.plan.keys[key]);
            let primaries = placement.primaries(partition, n);
            let pending = placement.preference_list(partition, n).pending;
            let distinct: BTreeSet<_> = primaries.iter().collect();
            let mut wanted = usize::from(n.spread.max(n.per_zone))
                .min(change.members.len())
                .min(before);
            // A cluster of fewer than N members was growing, and this partition has not moved yet.
            if let Some(last) = change
                .interrupted
                .as_ref()
                .filter(|_| !placement.is_switched(partition))
            {
                wanted = wanted.min(fewest_holders(&last.change, partition));
            }
            let is_double = pending.iter().any(|node| distinct.contains(node));
            if distinct.len() != primaries.len() || distinct.len() < wanted || is_double {
                let what = format!(
                    "n{node} believes that the {n:?} copies of key {key} are on {primaries:?}, soon on {pending:?}"
                );
                self.history.accuse(Check::Owners, what);
            }
            let homes = primaries.iter().map(|id| self.setup.place(id));
            let homes: Vec<usize> = homes.collect();
            self.setup.homes[key].extend(homes);
        }
    }

    /// How many copies a node keeps of a key by what it knows.
    fn replicas_by(&self, snapshot: &Snapshot, key: usize) -> Replicas {
        let bucket = self.setup.plan.keys[key].bucket();
        let known = snapshot.catalog.bucket(&bucket.of(0)).cloned();
        let known = known.map(|known| known.replicas());
        known.unwrap_or(self.setup.plan.properties(key).replicas())
    }

    /// After the heal: whoever is dead is removed, and all that moves arrives.
    pub fn reunite(&mut self) {
        if !self.setup.plan.changes_members {
            return;
        }
        let end_ms = self.cluster.now_ms + REUNION_MS;
        let mut is_whole = false;
        while self.cluster.now_ms < end_ms {
            self.name_seeds();
            self.wipe_the_departed();
            self.accept_losses();
            if self.cluster.now_ms + REUNION_MS / 2 > end_ms {
                self.recreate_lost_buckets();
            }
            if self.has_dead_members() {
                self.remove_the_gone(true);
            }
            self.run_to(self.cluster.now_ms + STEP_MS);
            let was_whole = std::mem::replace(&mut is_whole, self.unrest().is_none());
            if was_whole && is_whole {
                break;
            }
        }
        if let Some((check, what)) = self.unrest() {
            self.history.accuse(check, what);
        }
        let placement = self.memberships().next();
        let placement = placement.map(|membership| Arc::clone(&membership.snapshot().placement));
        self.setup.placement = placement.expect("founders have a cluster");
        self.take_over_quorums();
        let members = self.setup.placement.nodes().iter();
        let is_down = |id: &&NodeId| !self.cluster.nodes[self.setup.place(id)].is_up();
        let down: Vec<&NodeId> = members.filter(is_down).collect();
        if !down.is_empty() {
            let what = format!("{down:?} are down and take part");
            self.history.accuse(Check::Unsettled, what);
        }
    }

    /// The operator accepts that partitions are lost, which only the loss of a disk can cause.
    fn accept_losses(&mut self) {
        let has_lost = |node: &Node| {
            node.membership.as_ref().is_some_and(|membership| {
                let snapshot = membership.snapshot();
                membership.check_heard().is_ok()
                    && !snapshot
                        .catalog
                        .lost_partitions(&snapshot.placement)
                        .is_empty()
            })
        };
        let Some(node) = self.cluster.nodes.iter().position(has_lost) else {
            return;
        };
        if !self
            .cluster
            .nodes
            .iter()
            .any(|node| node.notes.harm.wiped || node.notes.rollback.was_restored)
        {
            self.history.accuse(
                Check::Dishonest,
                "partitions count as lost although no disk is",
            );
        }
        self.with_membership(node, |membership, now, effects| {
            membership.accept_loss(now, effects).expect("it is heard")
        });
    }

    /// Records and hints of a bucket that no catalog knows hold a change back, until the operator creates the bucket again.
    fn recreate_lost_buckets(&mut self) {
        for key in 0..self.setup.plan.keys.len() {
            let member = (0..self.cluster.nodes.len())
                .find(|node| self.serves(*node) && !self.is_outsider(*node));
            if let Some(node) = member.filter(|_| self.is_bucket_lost(key)) {
                let plan = &self.setup.plan;
                let row = (
                    Subject::Bucket(plan.keys[key].bucket().of(0)),
                    Fact::Bucket(plan.properties(key).clone()),
                );
                self.with_membership(node, |membership, now, effects| {
                    membership
                        .edit(now, vec![row], effects)
                        .expect("a small catalog")
                });
            }
        }
    }

    /// The operator gives those that have left with data an empty disk, as they are told to.
    fn wipe_the_departed(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            let membership = self.cluster.nodes[node].membership.as_ref();
            let snapshot = membership.map(|membership| Arc::clone(membership.snapshot()));
            let is_departed =
                snapshot.is_some_and(|s| s.departed(&self.cluster.nodes[node].id).is_some());
            if is_departed {
                self.wipe(node);
            }
        }
    }

    pub fn memberships(&self) -> impl Iterator<Item = &MembershipNode> {
        let memberships = self.cluster.nodes.iter();
        let memberships = memberships.filter_map(|node| node.membership.as_ref());
        memberships.filter(|membership| membership.has_cluster())
    }

    fn has_dead_members(&self) -> bool {
        let gone = self
            .cluster
            .nodes
            .iter()
            .filter(|node| node.notes.member.is_gone);
        let gone: Vec<_> = gone.map(|node| &node.id).collect();
        self.memberships().any(|membership| {
            let snapshot = membership.snapshot();
            let members = snapshot.placement.nodes().iter();
            // Who was given up without a majority counts for one until an operator says again that its disk is gone.
            let change = snapshot.catalog.change().into_iter();
            let unproven = change.flat_map(|change| &change.unproven);
            members.chain(unproven).any(|node| gone.contains(&node))
        })
    }

    /// What keeps the cluster from being at rest.
    fn unrest(&self) -> Option<(Check, String)> {
        let views = self.memberships().map(MembershipNode::snapshot);
        let hashes: BTreeSet<_> = views.map(|s| (s.hash, s.placement.hash())).collect();
        if hashes.len() != 1 {
            return Some((Check::Views, format!("{} views are left", hashes.len())));
        }
        if let Some(node) = self.cluster.nodes.iter().find(|node| waits(node)) {
            let what = format!("{} waits to be let in", node.id);
            return Some((Check::Unsettled, what));
        }
        for node in &self.cluster.nodes {
            let (Some(membership), Some(machine)) = (&node.membership, &node.machine) else {
                continue;
            };
            let placement = &membership.snapshot().placement;
            let buckets = membership.snapshot().catalog.buckets();
            let mut open = buckets.filter(|(_, known)| known.open_transition().is_some());
            // Who was given up without a majority may hold what nobody has copied.
            if let Some((bucket, known)) = open.next().filter(|_| placement.may_reap()) {
                let what = format!("{bucket} is on its way by {:?}", known.transition);
                return Some((Check::Unsettled, what));
            }
            if !placement.refills().is_empty() {
                return Some((
                    Check::Unsettled,
                    format!("refills are left: {:?}", placement.refills()),
                ));
            }
            let transfers = machine.transfers();
            if !placement.is_settled() || !transfers.is_empty() {
                let what = format!("{} moves {transfers:?} in {}", node.id, shown(placement));
                return Some((Check::Unsettled, what));
            }
        }
        let strays = self.strays();
        (!strays.is_empty()).then(|| (Check::Misplaced, strays.join(", ")))
    }

    /// Records where they do not belong.
    fn strays(&self) -> Vec<String> {
        let mut strays = Vec::new();
        for node in self.cluster.nodes.iter().filter(|node| node.is_up()) {
            let Some(membership) = &node.membership else {
                continue;
            };
            let placement = &membership.snapshot().placement;
            let disk = node.disk.clone();
            for (stored_at, key) in &self.setup.stored_at {
                let is_stored = matches!(disk.get(stored_at), Ok(Some(_)));
                let name = &self.setup.plan.keys[*key];
                let n = self.replicas_by(membership.snapshot(), *key);
                let primaries = placement.primaries(placement.partition_of(name), n);
                if is_stored && !primaries.contains(&node.id) && !self.is_bucket_lost(*key) {
                    strays.push(format!("key {key} is still on {}", node.id));
                }
            }
        }
        strays
    }
}

/// The fewest holders that a partition can have under a change, or under those that it interrupted.
fn fewest_holders(change: &RingChange, partition: PartitionId) -> usize {
    let own = change
        .before
        .of_partition(partition)
        .count()
        .min(change.members.len());
    let earlier = change.interrupted.as_ref();
    earlier.map_or(own, |last| own.min(fewest_holders(&last.change, partition)))
}

/// Whether a node will become a member without being told to.
fn waits(node: &Node) -> bool {
    let Some(membership) = &node.membership else {
        return false;
    };
    let catalog = &membership.snapshot().catalog;
    let members = membership.snapshot().placement.members();
    let is_member = members.iter().any(|member| member.id == node.id);
    let facts = catalog.node(&node.id);
    let wants = facts.is_some_and(|facts| {
        facts.wants_to_join && doubt_about_zone(catalog, &facts.zone).is_none()
    });
    !membership.has_cluster() || (wants && !is_member && catalog.policy().auto_join)
}

/// The change as if all of it were over.
pub fn switched(change: &RingChange) -> Placement {
    let partitions = change.before.partitions() as u16;
    let partitions = rejoin_core::ring::partition::Partitions::new(partitions).expect("a ring");
    let ring = Ring::new(partitions, change.members.clone()).expect("good members");
    let over = RingChange {
        before: Holders::of(&ring),
        ..change.clone()
    };
    Placement::new(&over, BTreeMap::new()).expect("good members")
}

/// The change with one owner everywhere.
pub fn forgetful(change: &RingChange) -> Placement {
    let partitions = change.before.partitions() as u16;
    let partitions = rejoin_core::ring::partition::Partitions::new(partitions).expect("a ring");
    let before = Holders::gather(partitions, |partition| {
        change
            .before
            .of_partition(partition)
            .take(1)
            .cloned()
            .collect()
    });
    let less = RingChange {
        before,
        ..change.clone()
    };
    Placement::new(&less, BTreeMap::new()).expect("good members")
}

fn shown(placement: &Placement) -> String {
    let partitions = placement.partitions().all();
    let lists: Vec<String> = partitions
        .map(|partition| {
            let names = placement.holders(partition);
            let names: Vec<&str> = names.iter().map(|node| node.as_str()).collect();
            let mark = if placement.is_switched(partition) {
                ""
            } else {
                "*"
            };
            format!("{mark}{}", names.join(" "))
        })
        .collect();
    let (version, hash) = (placement.version(), placement.hash());
    format!("change {version} {hash:x}: {}", lists.join(", "))
}
