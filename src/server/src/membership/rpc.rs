//! The part of `rejoin.v1.Cluster` that shows and changes the members.

use super::attention;
use super::handle::{MembershipHandle, Suspected};
use super::obstacles::{ailment_name, obstacles};
use super::reachability::Reachability;
use crate::peers::links::Peers;
use crate::reason::Reason;
use crate::runtime::clock::Clock;
use crate::status;
use proto::change_request::Wish as Asks;
use rejoin_core::limits::NODES_KNOWN_MAX;
use rejoin_core::limits::ZONE_BYTES_MAX;
use rejoin_core::membership::blockers::MoveRole;
use rejoin_core::membership::plan::{ChangePlan, Requester, Wish};
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::facts::{MembershipPolicy, NodeFacts, PolicyChange};
use rejoin_core::names::NodeId;
use rejoin_core::ring::replicas::Replicas;
use rejoin_wire::proto::v1 as proto;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tonic::Status;

/// The parts of a node that these methods use.
pub struct Observer<'a> {
    pub membership: &'a MembershipHandle,
    pub peers: &'a Peers,
    pub reachability: &'a Reachability,
    pub clock: Clock,
    pub is_disk_full: bool,
}

/// All nodes that take part or want to, and those that have left most recently.
pub fn members(node: &Observer<'_>) -> proto::MembersResponse {
    let snapshot = node.membership.snapshot();
    let suspected = node.membership.suspected();
    let awaited = snapshot.awaited();
    let held = partitions_held(&snapshot);
    let placement = &snapshot.placement;
    let mut known: Vec<_> = snapshot.catalog.nodes().collect();
    known.sort_by_cached_key(|(id, facts)| {
        let left_by = snapshot
            .catalog
            .departures_of(id)
            .map(|(_, departure)| departure.version)
            .max();
        (!facts.wants_to_join, Reverse(left_by))
    });
    let known = known.into_iter().map(|(id, _)| id).take(NODES_KNOWN_MAX);
    let all: BTreeSet<&NodeId> = known.chain(placement.nodes()).collect();
    let change = snapshot.catalog.change();
    let log = change.map_or(&[][..], |change| &change.log);
    proto::MembersResponse {
        nodes: all
            .into_iter()
            .map(|id| info(node, &snapshot, (&suspected, &awaited), &held, id))
            .collect(),
        version: placement.version(),
        partitions_moving: placement.unsettled().count() as u32,
        partitions_total: u32::from(placement.partitions().count()),
        nodes_draining: placement.owing().iter().map(NodeId::to_string).collect(),
        log: log
            .iter()
            .map(|entry| proto::ChangeEntry {
                version: entry.version,
                issued_at_ms: entry.issued_at_ms,
                by: entry.by.to_string(),
                what: entry.what.clone(),
            })
            .collect(),
        policy: Some(encode_policy(&snapshot.catalog.policy())),
        cluster_version: snapshot.cluster_version(),
        unknown_rows: snapshot.catalog.unknown_rows() as u32,
        node: node.peers.me().to_string(),
        partitions_lost: attention::partitions_lost(&snapshot) as u32,
        nodes_catching_up: attention::nodes_catching_up(&snapshot),
        policy_holds: attention::policy_holds(node.membership, node.peers),
        obstacles: obstacles(node.membership, node.reachability),
    }
}

/// For each node, the partitions of which it is the first primary, and those of which it is any.
fn partitions_held(snapshot: &Snapshot) -> BTreeMap<NodeId, (u32, u32)> {
    let copies = snapshot
        .catalog
        .buckets()
        .map(|(_, properties)| properties.chosen_replicas())
        .reduce(Replicas::union)
        .unwrap_or(3.into());
    let mut held: BTreeMap<NodeId, (u32, u32)> = BTreeMap::new();
    for partition in snapshot.placement.partitions().all() {
        for node in snapshot.placement.primaries(partition, Replicas::spread(1)) {
            held.entry(node).or_default().0 += 1;
        }
        for node in snapshot.placement.primaries(partition, copies) {
            held.entry(node).or_default().1 += 1;
        }
    }
    held
}

fn info(
    node: &Observer<'_>,
    snapshot: &Snapshot,
    (suspected, awaited): (&Suspected, &BTreeMap<&NodeId, usize>),
    held: &BTreeMap<NodeId, (u32, u32)>,
    id: &NodeId,
) -> proto::NodeInfo {
    let placement = &snapshot.placement;
    let nothing = NodeFacts::default();
    let facts = snapshot.catalog.node(id).unwrap_or(&nothing);
    let member = placement.members().iter().find(|member| member.id == *id);
    let (partitions_first, partitions_held) = held.get(id).copied().unwrap_or_default();
    let is_me = id == node.peers.me();
    let link = node.peers.link(id);
    let link = link.as_deref();
    let process = match is_me {
        true => Some(node.peers.process()),
        false => link.and_then(|link| link.name.process()),
    };
    proto::NodeInfo {
        node: id.to_string(),
        role: role(snapshot, id, facts).into(),
        weight: u32::from(member.map_or(facts.weight, |member| member.weight)),
        zone: member.map_or(&facts.zone, |member| &member.zone).clone(),
        peer_address: facts.peer_address.clone(),
        client_address: facts.client_address.clone(),
        is_connected: is_me || link.is_some_and(|link| link.is_connected()),
        partitions_first,
        partitions_held,
        suspected_by: suspected
            .get(id)
            .into_iter()
            .flatten()
            .map(|(observer, missed_ms)| proto::Suspicion {
                observer: observer.to_string(),
                missed_ms: *missed_ms,
            })
            .collect(),
        protocol_min: snapshot.speaks(id).min,
        protocol_max: snapshot.speaks(id).max,
        departed: departed(snapshot, id),
        partitions_awaited: awaited.get(id).copied().unwrap_or(0) as u32,
        is_read_only: match is_me {
            true => node.is_disk_full,
            false => link.is_some_and(|link| link.health().lacks_room()),
        },
        ailments: node
            .reachability
            .health_of(id)
            .ailments()
            .filter(|_| node.reachability.reaches(id))
            .map(|ailment| ailment_name(ailment).to_owned())
            .collect(),
        process: process.unwrap_or(0),
        partitions_refilling: attention::partitions_refilling(snapshot, id) as u32,
    }
}

/// How a node left, if it is not a member or is back with its old disk; empty if it did not leave.
fn departed(snapshot: &Snapshot, id: &NodeId) -> String {
    let members = snapshot.placement.members();
    let is_member = members.iter().any(|member| member.id == *id);
    let disk = snapshot.catalog.disk(id);
    if is_member && snapshot.catalog.departed(id, disk).is_none() {
        return String::new();
    }
    let mut departures: Vec<_> = snapshot.catalog.departures_of(id).collect();
    departures.sort_by_key(|(_, departure)| departure.version);
    let Some((_, departure)) = departures.last() else {
        return String::new();
    };
    let cause = snapshot.catalog.departure_cause(id, departure);
    if departure.is_complete {
        format!("left by {cause}")
    } else {
        format!("left by {cause}, and hands over the rest")
    }
}

fn role(snapshot: &Snapshot, id: &NodeId, facts: &NodeFacts) -> proto::Role {
    let placement = &snapshot.placement;
    let is_member = placement.members().iter().any(|member| member.id == *id);
    let change = snapshot.catalog.change();
    let was_member =
        change.is_some_and(|change| change.members_before.iter().any(|member| member.id == *id));
    if !is_member && placement.owing().contains(id) {
        return proto::Role::Draining;
    }
    match (is_member, placement.nodes().contains(id)) {
        (true, _) if !was_member && !placement.is_settled() => proto::Role::Joining,
        (true, _) => proto::Role::Member,
        (false, true) => proto::Role::Leaving,
        (false, false) if placement.is_draining(id) => proto::Role::Leaving,
        (false, false) if facts.wants_to_join => proto::Role::WantsToJoin,
        (false, false) => proto::Role::Past,
    }
}

/// Plans a change, and commits it if asked to.
pub async fn change(
    node: &Observer<'_>,
    request: proto::ChangeRequest,
) -> Result<proto::ChangeResponse, Status> {
    let wish = decode_wish(request.wish, &node.membership.snapshot())?;
    let what = wish.to_string();
    let running: Vec<String> = wish.given_up().into_iter()
        .filter(|id| *id == node.peers.me() || node.peers.link(id).is_some_and(|link| link.is_connected()))
        .filter(|id| !MoveRole::Sender.is_blocked_by(node.reachability.health_of(id)))
        .map(|id| format!("{id} is running; `rejoin cluster leave {id}` would hand its data over instead of giving it up"))
        .collect();
    let plan = match request.commit {
        true => {
            let expected = Some(request.expected_version).filter(|version| *version > 0);
            node.membership.commit(wish, expected, request.force).await
        }
        false => {
            let asked = Requester {
                by: node.peers.me().clone(),
                at_ms: node.clock.now().wall_ms,
                force: request.force,
                has_majority: true,
            };
            node.membership.plan(wish, asked).await
        }
    };
    let mut plan = plan?;
    plan.warnings.extend(running);
    Ok(encode_plan(&plan, what, request.commit))
}

fn decode_wish(wish: Option<Asks>, snapshot: &Snapshot) -> Result<Wish, Status> {
    match wish {
        Some(Asks::Join(nodes)) => {
            let nodes: Result<BTreeSet<NodeId>, Status> =
                nodes.nodes.iter().map(|name| decode_node(name)).collect();
            Ok(Wish::Join(nodes?))
        }
        Some(Asks::Leave(name)) => Ok(Wish::Leave([decode_node(&name)?].into())),
        Some(Asks::Remove(name)) => Ok(Wish::Remove([decode_node(&name)?].into())),
        Some(Asks::JoinGroup(group)) => {
            let waiting = snapshot
                .catalog
                .nodes()
                .filter(|(id, facts)| role(snapshot, id, facts) == proto::Role::WantsToJoin)
                .map(|(id, facts)| (id, facts.zone.as_str()));
            decode_group(&group, waiting, "node that waits to join").map(Wish::Join)
        }
        Some(Asks::LeaveGroup(group)) => {
            let members = snapshot
                .placement
                .members()
                .iter()
                .map(|member| (&member.id, member.zone.as_str()));
            decode_group(&group, members, "member").map(Wish::Leave)
        }
        Some(Asks::RemoveGroup(group)) => {
            let nodes = removable(snapshot, &group.zone);
            decode_group(&group, nodes.into_iter(), "member").map(Wish::Remove)
        }
        Some(Asks::Replace(names)) => Ok(Wish::Replace {
            gone: decode_node(&names.gone)?,
            new: decode_node(&names.new)?,
        }),
        Some(Asks::Resize(to)) if to.weight.is_none() && to.zone.is_none() => {
            let error = format!("{} stays as it is; set a weight or a zone", to.node);
            Err(status::invalid(Reason::NoWish, error))
        }
        Some(Asks::Resize(to)) => Ok(Wish::Resize {
            node: decode_node(&to.node)?,
            weight: to
                .weight
                .map(|weight| u16::try_from(weight).unwrap_or(u16::MAX)),
            zone: to.zone,
        }),
        Some(Asks::Cancel(true)) => Ok(Wish::Cancel),
        Some(Asks::Cancel(false)) | None => {
            let error = "the request names no change; set one of join, leave, remove, replace, resize or cancel";
            Err(status::invalid(Reason::NoWish, error))
        }
    }
}

/// The nodes that take part, with their zones: a zone may die while it leaves. If this zone has none, the nodes that were given
/// up without a majority, whose removal the same command confirms.
fn removable<'a>(snapshot: &'a Snapshot, zone: &str) -> Vec<(&'a NodeId, &'a str)> {
    let Snapshot {
        catalog, placement, ..
    } = snapshot;
    if placement.zones().contains(&zone) {
        let nodes = placement.nodes().iter();
        return nodes.map(|id| (id, placement.zone_of(id))).collect();
    }
    let unproven = catalog.change().into_iter().flat_map(|it| &it.unproven);
    unproven
        .filter_map(|id| match placement.zone_of(id) {
            // Later changes no longer record its zone.
            "" => Some((id, catalog.node(id)?.zone.as_str())),
            former => Some((id, former)),
        })
        .collect()
}

/// The named nodes, and those candidates that are in the named zone.
fn decode_group<'a>(
    group: &proto::NodeGroup,
    candidates: impl Iterator<Item = (&'a NodeId, &'a str)>,
    kind: &str,
) -> Result<BTreeSet<NodeId>, Status> {
    let mut nodes = BTreeSet::new();
    if !group.zone.is_empty() {
        nodes.extend(
            candidates
                .filter(|(_, zone)| *zone == group.zone)
                .map(|(id, _)| id.clone()),
        );
        if nodes.is_empty() {
            let zone: String = group.zone.chars().take(ZONE_BYTES_MAX).collect();
            let error = format!(
                "the zone {zone:?} has no {kind}; `rejoin cluster members` shows the zones"
            );
            return Err(status::invalid(Reason::NoWish, error));
        }
    }
    for name in &group.nodes {
        nodes.insert(decode_node(name)?);
    }
    if nodes.is_empty() {
        return Err(status::invalid(
            Reason::NoWish,
            "the request names no node; give nodes or a zone",
        ));
    }
    Ok(nodes)
}

fn decode_node(name: &str) -> Result<NodeId, Status> {
    NodeId::new(name).map_err(|error| status::invalid(Reason::BadName, error))
}

fn encode_plan(plan: &ChangePlan, what: String, is_committed: bool) -> proto::ChangeResponse {
    let shares = plan.shares.iter();
    proto::ChangeResponse {
        version: plan.change.version,
        what,
        shares: shares
            .map(|(node, share)| proto::Share {
                node: node.to_string(),
                before: share.before as u32,
                after: share.after as u32,
                gained: share.gained as u32,
            })
            .collect(),
        copies_moved: plan.copies_moved as u32,
        copies_total: plan.copies_total as u32,
        warnings: plan.warnings.clone(),
        is_committed,
    }
}

/// Changes what is set, and leaves the rest.
pub async fn set_policy(
    node: &Observer<'_>,
    request: proto::SetPolicyRequest,
) -> Result<proto::MembershipPolicy, Status> {
    let proto::SetPolicyRequest {
        auto_join,
        replace_after_ms,
        paused,
    } = request;
    let change = PolicyChange {
        auto_join,
        paused,
        replace_after_ms,
    };
    let policy = node.membership.change_policy(change).await;
    Ok(encode_policy(&policy?))
}

fn encode_policy(policy: &MembershipPolicy) -> proto::MembershipPolicy {
    proto::MembershipPolicy {
        auto_join: policy.auto_join,
        replace_after_ms: policy.replace_after_ms.unwrap_or(0),
        paused: policy.paused,
    }
}
