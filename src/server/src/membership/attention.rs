//! What needs an operator: refills, lost partitions, and the changes that the policy holds back.

use super::handle::MembershipHandle;
use crate::peers::links::Peers;
use rejoin_core::health::Ability;
use rejoin_core::membership::policy::doubt_about_zone;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::catalog::refills::PartitionsByBucket;
use rejoin_core::names::NodeId;
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeSet, HashMap};
use tonic::Status;

pub fn partitions_refilling(snapshot: &Snapshot, node: &NodeId) -> usize {
    let placement = &snapshot.placement;
    placement.refills().get(node).map_or(0, |refill| {
        snapshot.catalog.missing_at(placement, node, refill).len()
    })
}

pub fn nodes_catching_up(snapshot: &Snapshot) -> Vec<String> {
    let placement = &snapshot.placement;
    placement
        .open_refills()
        .keys()
        .filter(|node| !placement.refills().contains_key(*node))
        .map(ToString::to_string)
        .collect()
}

pub fn partitions_lost(snapshot: &Snapshot) -> usize {
    let lost = snapshot.catalog.lost_partitions(&snapshot.placement);
    BTreeSet::from_iter(lost.into_values().flatten()).len()
}

pub fn policy_holds(membership: &MembershipHandle, peers: &Peers) -> Vec<String> {
    let snapshot = membership.snapshot();
    let catalog = &snapshot.catalog;
    let admits = catalog.policy().auto_join;
    let newcomers = catalog
        .nodes()
        .filter(|(node, facts)| {
            admits && facts.wants_to_join && !snapshot.placement.nodes().contains(node)
        })
        .filter(|(node, _)| peers.link(node).is_some_and(|link| link.is_connected()))
        .filter_map(|(node, facts)| {
            let reason = if peers.link(node)?.health().can(Ability::Store) {
                doubt_about_zone(catalog, &facts.zone)?
            } else {
                "its disk is full, slow or failing; run `rejoin cluster status` there".to_owned()
            };
            Some(format!(
                "the policy does not admit {node}, because {reason}"
            ))
        });
    membership
        .policy_hold()
        .map(|hold| hold.to_string())
        .into_iter()
        .chain(newcomers)
        .collect()
}

pub async fn accept_loss(
    membership: &MembershipHandle,
    request: proto::AcceptLossRequest,
) -> Result<proto::AcceptLossResponse, Status> {
    let snapshot = membership.snapshot();
    let lost = snapshot.catalog.lost_partitions(&snapshot.placement);
    let is_accepted = request.force && !lost.is_empty();
    if is_accepted {
        membership.accept_loss().await?;
    }
    Ok(proto::AcceptLossResponse {
        partitions_lost: counted(lost),
        is_accepted,
    })
}

pub fn counted(partitions: PartitionsByBucket) -> HashMap<String, u32> {
    partitions
        .into_iter()
        .map(|(bucket, partitions)| (bucket.to_string(), partitions.len() as u32))
        .collect()
}
