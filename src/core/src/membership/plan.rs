//! Plans a requested membership change: what the members would be, and what would have to move (Dynamo 4.8.1, 4.9).
//!
//! A plan is a pure function of the catalog, so it can be reviewed before it is committed, on any node. Commits nothing. A plan
//! over partitions that move names the change that it interrupts: progress of that change counts even if the planner had not seen
//! it (`docs/design.md#membership-changes`).
//!
//! Invariant: one change at a time. While partitions move, only a change that helps them to end is planned:
//! to cancel, to give up a node that will not come back, or to take load off a sick node that blocks them.

use super::blockers::{SickNodes, blockers};
use super::copies;
use super::zone_rules::{self, ZonePlanError};
use crate::limits::{
    CHANGE_TEXT_BYTES_MAX, CHANGES_INTERRUPTED_MAX, CHANGES_REMEMBERED_MAX, STANDARD_MEMBERS_MAX,
};
use crate::metadata::catalog::Catalog;
use crate::metadata::catalog::remembered::Remembered;
use crate::names::NodeId;
use crate::ring::change::{ChangeId, ChangeLogEntry, Interrupted, RingChange};
use crate::ring::member::{Member, MembersError, check_count, check_members};
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// A requested membership change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wish {
    /// These nodes, which the cluster has heard of, become members.
    Join(BTreeSet<NodeId>),
    /// These members hand off all their data and then leave the cluster.
    Leave(BTreeSet<NodeId>),
    /// These members are gone and will not come back: what they held is copied from the others.
    Remove(BTreeSet<NodeId>),
    /// The same for one member, and another node takes its place: one that has shown the token, or is already joining.
    Replace { gone: NodeId, new: NodeId },
    /// Changes a member's weight or zone. Unset fields stay unchanged.
    Resize {
        node: NodeId,
        weight: Option<u16>,
        zone: Option<String>,
    },
    /// Moved partitions move back; the others stay.
    Cancel,
}

impl Wish {
    /// The nodes that the change gives up as dead.
    pub fn given_up(&self) -> Vec<&NodeId> {
        match self {
            Self::Remove(nodes) => nodes.iter().collect(),
            Self::Replace { gone, .. } => vec![gone],
            _ => Vec::new(),
        }
    }

    /// The nodes that the change sends away, dead or alive.
    pub fn departing(&self) -> Vec<&NodeId> {
        match self {
            Self::Leave(nodes) => nodes.iter().collect(),
            _ => self.given_up(),
        }
    }
}

/// Why planning failed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error(
        "this node belongs to no cluster yet; give it `members` or `seeds` in its configuration"
    )]
    NoCluster,
    #[error(
        "{left} of {total} partitions are still moving; wait for them (`rejoin cluster members \
         --wait`), or cancel that change first"
    )]
    UnderWay { left: usize, total: usize },
    #[error(
        "{limit} changes in a row were interrupted, and {undecided} partitions are waiting for \
         all nodes to learn of that; wait until `rejoin cluster transfers` shows progress, or \
         remove the nodes that are down"
    )]
    Interrupted { limit: usize, undecided: usize },
    #[error(
        "{0:?} took part in a change that lost against another one and still hand over what they hold; wait for `rejoin cluster members` to show none that does, or remove those that will not come back"
    )]
    Owing(Vec<NodeId>),
    #[error("nothing is under way that could be cancelled")]
    NothingToCancel,
    #[error(
        "{node} left the cluster by {how} and still holds its old data; start it with an empty \
         data folder first (`rejoin cluster departed` at that node lists what it holds)"
    )]
    Departed { node: NodeId, how: String },
    #[error("{0} has left and still hands over what it holds; wait until it has")]
    Draining(NodeId),
    #[error(
        "the cluster already remembers the disks of {0} departed nodes, which is the \
         limit"
    )]
    Departures(usize),
    #[error(
        "the cluster has not heard of {0}; start it with `seeds` and the cluster's `join_token` first"
    )]
    Unknown(NodeId),
    #[error("{0} is a member already")]
    AlreadyMember(NodeId),
    #[error(
        "{new} is a member already, and cannot take the place of another one; to give {gone} up, `rejoin cluster remove {gone}`: all members share what it held"
    )]
    NotNew { gone: NodeId, new: NodeId },
    #[error("{0} is not a member; `rejoin cluster members` shows who is")]
    NotAMember(NodeId),
    #[error(
        "{left} members would be left, and the bucket {bucket} keeps {n} copies; join another node first, or ask with `force`"
    )]
    TooFew { left: usize, bucket: String, n: u8 },
    #[error(
        "{0} is the only member that stays; cancel the change that is under way first (`rejoin cluster cancel`), or join another node"
    )]
    NobodyLeft(NodeId),
    #[error("no member would be left; name fewer nodes, or join others first")]
    Everybody,
    #[error(
        "every copy of {partitions} partitions of the bucket {bucket} is on a node that is given up, unreadable, unreachable or still being refilled; bring some of them back and let refills finish, use `leave` for a node that runs, or give that data up with `force`"
    )]
    AllCopies { bucket: String, partitions: usize },
    #[error(
        "the nodes that are given up, unreadable, unreachable or lately emptied ({nodes}) are enough to acknowledge a write to the bucket {bucket}, so they may hold its only copies; bring them back and use `leave`, or ask with `force` if their disks are gone for good"
    )]
    RecentWrites { bucket: String, nodes: usize },
    #[error(
        "{0} has never been heard from, so if the other founders have lost their disks, it has all that is left of the cluster; start it, or ask with `force` if it has never run"
    )]
    NeverHeard(NodeId),
    #[error(transparent)]
    Members(#[from] MembersError),
    #[error(transparent)]
    Zones(#[from] ZonePlanError),
}

/// A change that has not been committed, and what it would cost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePlan {
    pub change: RingChange,
    /// Copies of partitions that each node would hold, before and after; by name.
    pub shares: BTreeMap<NodeId, NodeShare>,
    /// Copies of partitions that have to be made.
    pub copies_moved: usize,
    /// All copies of partitions, after the change.
    pub copies_total: usize,
    /// The protections that the change weakens.
    pub warnings: Vec<String>,
}

/// Copies of partitions on one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct NodeShare {
    pub before: usize,
    pub after: usize,
    /// The replicas that the node holds after the change and does not hold yet.
    pub gained: usize,
}

/// The origin and time of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requester {
    pub by: NodeId,
    /// Wall clock, milliseconds since 1970; for the log of changes.
    pub at_ms: u64,
    /// Fewer members than some bucket has copies are accepted.
    pub force: bool,
    /// Whether a majority of the nodes that `electorate` names has just been found to know nothing that the planner does not.
    pub has_majority: bool,
}

/// The nodes of which a majority must confirm a change: the members before it, and those that were given up without a majority. A
/// cancelled change goes back to the members before that.
pub fn electorate(last: &RingChange, wish: &Wish) -> BTreeSet<NodeId> {
    let members = match wish {
        Wish::Cancel => &last.members_before,
        _ => &last.members,
    };
    let members = members.iter().map(|member| member.id.clone());
    members.chain(last.unproven.iter().cloned()).collect()
}

/// Plans the requested change, starting from the current placement, as if no node were sick.
pub fn plan(
    catalog: &Catalog,
    placement: &Placement,
    wish: &Wish,
    asked: Requester,
) -> Result<ChangePlan, PlanError> {
    plan_beside(&SickNodes::new(), catalog, placement, wish, asked)
}

/// The same beside these sick nodes.
pub(super) fn plan_beside(
    sick: &SickNodes,
    catalog: &Catalog,
    placement: &Placement,
    wish: &Wish,
    asked: Requester,
) -> Result<ChangePlan, PlanError> {
    let last = catalog.change().ok_or(PlanError::NoCluster)?;
    if !may_relieve(placement, wish) || blockers(catalog, placement, sick).is_empty() {
        check_time(placement, wish)?;
    }
    let members = members_after(catalog, last, wish, placement)?;
    let departing = wish.departing();
    if members.is_empty() {
        return Err(match departing[..] {
            [node] => PlanError::NobodyLeft(node.clone()),
            _ => PlanError::Everybody,
        });
    }
    check_members(&members)?;
    check_count(placement.partitions(), members.len())?;
    if members.len() < last.members.len()
        && !catalog.has_room(Remembered::DepartedDisks, departing.len())
    {
        return Err(PlanError::Departures(Remembered::DepartedDisks.limit()));
    }
    if !asked.force && members.len() < last.members.len() {
        check_copies(catalog, members.len())?;
    }
    if !asked.force && *wish != Wish::Cancel {
        zone_rules::check(catalog, &last.members, &members)?;
    }
    if !asked.force {
        check_survivors(catalog, placement, wish, &BTreeSet::new())?;
    }
    let mut dead: BTreeSet<NodeId> = match placement.is_settled() {
        true => BTreeSet::new(),
        false => last.dead.clone(),
    };
    let mut unproven = last.unproven.clone();
    for gone in wish.given_up() {
        dead.insert(gone.clone());
        // By a second removal the operator confirms that the disk is gone.
        if !unproven.remove(gone) && !asked.has_majority {
            unproven.insert(gone.clone());
        }
    }
    // A node that is a member again is waited for again.
    let is_out = |node: &NodeId| !members.iter().any(|member| member.id == *node);
    dead.retain(is_out);
    unproven.retain(is_out);
    let mandates = last.mandates.saturating_add(u64::from(asked.has_majority));
    let change = RingChange {
        version: last.version.saturating_add(1),
        before: placement.current(),
        zoned_before: zone_rules::zoned_before(catalog, placement, &members),
        members,
        members_before: last.members.clone(),
        dead,
        log: log_after(last, wish, asked),
        ancestors: ancestors_after(last),
        interrupted: interrupted(last, placement, wish)?,
        mandates,
        unproven,
    };
    let mut warnings = copies::warnings(catalog, placement, &change, &wish.given_up());
    if !change.unproven.is_subset(&last.unproven) {
        warnings.push("no majority agreed, so deleted and expired keys stay on disk until you confirm that the nodes are gone; `rejoin cluster members` shows the command".to_owned());
    }
    let goal = Placement::new(&change, BTreeMap::new()).expect("the members were checked");
    warnings.extend(blockers(catalog, &goal, sick).iter().map(|node| {
        format!("this change may not finish until {node} has recovered or left; `rejoin cluster status` says what is wrong with it")
    }));
    Ok(ChangePlan::of(
        change,
        placement,
        &goal,
        copies(catalog),
        warnings,
    ))
}

/// Whether a change may interrupt one that a sick node blocks.
fn may_relieve(placement: &Placement, wish: &Wish) -> bool {
    placement.owing().is_empty()
        && match wish {
            Wish::Join(nodes) => nodes.iter().all(|node| is_uninvolved(placement, node)),
            Wish::Leave(_) | Wish::Resize { zone: None, .. } => true,
            _ => false,
        }
}

/// Whether the change under way counts on no disk of this name, so that a new node cannot be taken for an old owner.
pub(super) fn is_uninvolved(placement: &Placement, node: &NodeId) -> bool {
    !placement.is_dead(node) && !placement.nodes().contains(node)
}

fn check_time(placement: &Placement, wish: &Wish) -> Result<(), PlanError> {
    let left = placement.unsettled().count();
    match wish {
        Wish::Cancel if left == 0 => Err(PlanError::NothingToCancel),
        Wish::Cancel | Wish::Remove(_) | Wish::Replace { .. } => Ok(()),
        _ if left > 0 => {
            let total = usize::from(placement.partitions().count());
            Err(PlanError::UnderWay { left, total })
        }
        _ if !placement.owing().is_empty() => Err(PlanError::Owing(
            placement.owing().iter().cloned().collect(),
        )),
        _ => Ok(()),
    }
}

fn members_after(
    catalog: &Catalog,
    last: &RingChange,
    wish: &Wish,
    placement: &Placement,
) -> Result<Vec<Member>, PlanError> {
    // It takes part although it may be a member no more.
    let is_leaving = |node: &NodeId| !placement.is_settled() && placement.nodes().contains(node);
    let mut members: BTreeMap<NodeId, Member> = BTreeMap::new();
    let before = match wish {
        Wish::Cancel => &last.members_before,
        _ => &last.members,
    };
    for member in before {
        members.insert(member.id.clone(), member.clone());
    }
    let has_left = |node: &NodeId| !last.members.iter().any(|member| member.id == *node);
    let mut take = |node: &NodeId| match members.remove(node) {
        Some(_) => Ok(()),
        None => Err(PlanError::NotAMember(node.clone())),
    };
    let joining: Vec<&NodeId> = match wish {
        Wish::Join(nodes) => nodes.iter().collect(),
        Wish::Leave(nodes) => {
            nodes.iter().try_for_each(&mut take)?;
            Vec::new()
        }
        Wish::Remove(nodes) => {
            // A node may have died while leaving, or was given up without a majority and the operator says so again.
            let is_out = |node: &NodeId| {
                has_left(node) && (is_leaving(node) || last.unproven.contains(node))
            };
            nodes
                .iter()
                .filter(|node| !is_out(node))
                .try_for_each(&mut take)?;
            Vec::new()
        }
        Wish::Replace { gone, new } => {
            take(gone)?;
            match last.members.iter().any(|member| member.id == *new) {
                true if new == gone => vec![new],
                // The joining node waits for the dead one, and copies that node's data from the others instead.
                true if last.is_joining(new) && !placement.is_settled() => Vec::new(),
                true => {
                    let (gone, new) = (gone.clone(), new.clone());
                    return Err(PlanError::NotNew { gone, new });
                }
                false => vec![new],
            }
        }
        Wish::Resize { node, weight, zone } => {
            let member = members.get_mut(node);
            let member = member.ok_or_else(|| PlanError::NotAMember(node.clone()))?;
            member.weight = weight.unwrap_or(member.weight);
            member.zone = zone.clone().unwrap_or_else(|| member.zone.clone());
            Vec::new()
        }
        Wish::Cancel => Vec::new(),
    };
    for node in joining {
        let member = newcomer(catalog, node)?;
        if members.insert(node.clone(), member).is_some() {
            return Err(PlanError::AlreadyMember(node.clone()));
        }
    }
    Ok(members.into_values().collect())
}

fn newcomer(catalog: &Catalog, node: &NodeId) -> Result<Member, PlanError> {
    let facts = catalog.node(node);
    let facts = facts.ok_or_else(|| PlanError::Unknown(node.clone()))?;
    match catalog.departure(node, facts.disk) {
        Some(departure) if departure.is_complete => {
            let (node, how) = (node.clone(), departure.to_string());
            return Err(PlanError::Departed { node, how });
        }
        Some(_) => return Err(PlanError::Draining(node.clone())),
        None => {}
    }
    Ok(Member {
        id: node.clone(),
        weight: facts.weight.max(1),
        zone: facts.zone.clone(),
    })
}

/// Giving nodes up, at once or one by one, must not take the last copy of anything by accident.
pub(super) fn check_survivors(
    catalog: &Catalog,
    placement: &Placement,
    wish: &Wish,
    unreachable: &BTreeSet<NodeId>,
) -> Result<(), PlanError> {
    let gone = wish.given_up();
    if let Some((bucket, partitions)) = copies::last_copies(catalog, placement, &gone, unreachable)
    {
        return Err(PlanError::AllCopies {
            bucket: bucket.to_string(),
            partitions,
        });
    }
    match copies::sole_witnesses(catalog, placement, &gone, unreachable) {
        Some((bucket, nodes)) => Err(PlanError::RecentWrites {
            bucket: bucket.to_string(),
            nodes,
        }),
        None => catalog
            .unheard_members()
            .find(|node| gone.contains(node))
            .map_or(Ok(()), |node| Err(PlanError::NeverHeard(node.clone()))),
    }
}

fn check_copies(catalog: &Catalog, left: usize) -> Result<(), PlanError> {
    let wanting = catalog
        .buckets()
        .find(|(_, properties)| usize::from(properties.n) > left);
    match wanting {
        Some((bucket, properties)) => Err(PlanError::TooFew {
            left,
            bucket: bucket.to_string(),
            n: properties.n,
        }),
        None => Ok(()),
    }
}

/// The most copies that any bucket keeps; what a plan counts in.
fn copies(catalog: &Catalog) -> Replicas {
    let most = catalog
        .buckets()
        .map(|(_, properties)| properties.chosen_replicas());
    most.reduce(Replicas::union).unwrap_or(Replicas::spread(3))
}

fn ancestors_after(last: &RingChange) -> Vec<ChangeId> {
    let mut ancestors = last.ancestors.clone();
    ancestors.push(last.id());
    let surplus = ancestors.len().saturating_sub(CHANGES_REMEMBERED_MAX);
    ancestors.split_off(surplus)
}

/// The change that this one is committed over, if anything of it still moves.
fn interrupted(
    last: &RingChange,
    placement: &Placement,
    wish: &Wish,
) -> Result<Option<Box<Interrupted>>, PlanError> {
    // Each interruption adds a set of partitions to every node's row, and those of a large ring must still fit the catalog.
    let most =
        CHANGES_INTERRUPTED_MAX / (placement.partitions().members_max() / STANDARD_MEMBERS_MAX);
    let limit = match wish {
        Wish::Remove(_) | Wish::Replace { .. } => most,
        _ => most / 2,
    };
    let interrupted = placement.interrupted(last);
    let undecided = placement.undecided();
    match &interrupted {
        Some(last) if last.change.chain().count() >= limit => {
            Err(PlanError::Interrupted { limit, undecided })
        }
        _ => Ok(interrupted),
    }
}

fn log_after(last: &RingChange, wish: &Wish, asked: Requester) -> Vec<ChangeLogEntry> {
    let mut what = wish.to_string();
    while what.len() > CHANGE_TEXT_BYTES_MAX {
        what.pop();
    }
    let mut log = last.log.clone();
    log.push(ChangeLogEntry {
        version: last.version.saturating_add(1),
        issued_at_ms: asked.at_ms,
        by: asked.by,
        what,
    });
    let surplus = log.len().saturating_sub(CHANGES_REMEMBERED_MAX);
    log.split_off(surplus)
}

impl std::fmt::Display for Wish {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names = |nodes: &BTreeSet<NodeId>| {
            nodes
                .iter()
                .map(NodeId::as_str)
                .collect::<Vec<_>>()
                .join(" ")
        };
        match self {
            Self::Join(nodes) => write!(f, "join {}", names(nodes)),
            Self::Leave(nodes) => write!(f, "leave {}", names(nodes)),
            Self::Remove(nodes) => write!(f, "remove {}", names(nodes)),
            Self::Replace { gone, new } => write!(f, "replace {gone} by {new}"),
            Self::Resize { node, weight, zone } => {
                write!(f, "resize {node}")?;
                if let Some(weight) = weight {
                    write!(f, " to weight {weight}")?;
                }
                match zone.as_deref() {
                    None => Ok(()),
                    Some("") => f.write_str(" in no zone"),
                    Some(zone) => write!(f, " in zone {zone}"),
                }
            }
            Self::Cancel => f.write_str("cancel"),
        }
    }
}

impl ChangePlan {
    fn of(
        change: RingChange,
        now: &Placement,
        goal: &Placement,
        n: Replicas,
        warnings: Vec<String>,
    ) -> Self {
        let mut shares: BTreeMap<NodeId, NodeShare> = BTreeMap::new();
        let (mut copies_moved, mut copies_total) = (0, 0);
        for partition in now.partitions().all() {
            let before = now.primaries(partition, n);
            let after = goal.goal(partition, n);
            for node in &before {
                shares.entry(node.clone()).or_default().before += 1;
            }
            for node in &after {
                let share = shares.entry(node.clone()).or_default();
                let is_new = !before.contains(node);
                share.after += 1;
                share.gained += usize::from(is_new);
                copies_moved += usize::from(is_new);
            }
            copies_total += after.len();
        }
        Self {
            change,
            shares,
            copies_moved,
            copies_total,
            warnings,
        }
    }
}
