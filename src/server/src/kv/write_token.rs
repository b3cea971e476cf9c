//! Issues write tokens to callers that make none themselves, and checks those that clients have made from their rings.
//!
//! Invariant: it stores and reserves nothing.

use crate::node::{Node, lookup};
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::coordinator::scope::{ReplicaScope, ScopeKind};
use rejoin_core::coordinator::token::{DECIDERS, WriteToken};
use rejoin_core::names::{Key, NodeId};
use rejoin_wire::bucket::decode_quorum;
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use tonic::Status;

#[allow(clippy::result_large_err)] // Its caller returns it as it is.
pub fn issue(
    node: &Node,
    request: proto::IssueWriteTokenRequest,
) -> Result<proto::IssueWriteTokenResponse, Status> {
    let key = decode_key(&request.bucket, request.key).map_err(status::of_request)?;
    let quorum = decode_quorum(request.quorum).map_err(|error| status::of_request(error.into()))?;
    let (_, properties) = lookup::known_bucket(node, &request.bucket)?;
    let Some(deciders) = deciders(node, key, &properties, quorum) else {
        let why = "it needs three primaries";
        return Err(status::of_put(PutError::token_unusable(why)));
    };
    let token = WriteToken {
        at_ms: node.clock.now().wall_ms,
        nonce: rand::random(),
        deciders: deciders.each_ref().map(|member| node.process_of(member)),
    };
    Ok(proto::IssueWriteTokenResponse {
        write_token: token.encode(),
    })
}

/// Refuses a first attempt whose token names a former primary. One silent node would leave that write undecided, so it is safer without.
pub fn check_owners(node: &Node, request: &PutRequest) -> Result<(), PutError> {
    let Some(used) = request.terms.token.filter(|used| used.is_sole) else {
        return Ok(());
    };
    let snapshot = node.snapshot();
    let members = snapshot.placement.nodes();
    let is_named = |member: &NodeId| match node.process_of(member) {
        0 => false,
        process => used.token.deciders.contains(&process),
    };
    if members.len() > DECIDERS
        && let Some(bucket) = snapshot.catalog.bucket(request.key.bucket())
        // A local quorum has other deciders in each zone.
        && request.scope().unwrap_or(bucket.zoning.quorum) == QuorumScope::Global
        && let Some(present) = deciders(node, request.key.clone(), bucket, request.scope())
        && !present.iter().all(is_named)
        && let Some(former) = members.iter().find(|it| !present.contains(it) && is_named(it))
    {
        let why = format!("it was made while {former} was a primary of the key");
        return Err(PutError::token_unusable(&why));
    }
    Ok(())
}

/// None if the key has too few primaries.
fn deciders(
    node: &Node,
    key: Key,
    properties: &Properties,
    quorum: Option<QuorumScope>,
) -> Option<[NodeId; DECIDERS]> {
    let snapshot = node.snapshot();
    let placement = &snapshot.placement;
    let partition = placement.partition_of(&snapshot.catalog.stored_key(key));
    let kind = ScopeKind::new(properties, quorum.unwrap_or(properties.zoning.quorum));
    let whole = Arc::new(placement.preference_list(partition, kind.all));
    let scope = ReplicaScope::new(placement, partition, node.id(), kind, whole);
    scope.list.primaries.first_chunk().cloned()
}
