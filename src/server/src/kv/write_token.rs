//! `Kv.IssueWriteToken`, for callers that make no tokens themselves.
//!
//! Invariant: it stores and reserves nothing.

use crate::node::{Node, lookup};
use crate::status;
use rejoin_core::coordinator::request::PutError;
use rejoin_core::coordinator::scope::{ReplicaScope, ScopeKind};
use rejoin_core::coordinator::token::{DECIDERS, WriteToken};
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
    let snapshot = node.snapshot();
    let placement = &snapshot.placement;
    let partition = placement.partition_of(&snapshot.catalog.stored_key(key));
    let kind = ScopeKind::new(&properties, quorum.unwrap_or(properties.zoning.quorum));
    let whole = Arc::new(placement.preference_list(partition, kind.all));
    let scope = ReplicaScope::new(placement, partition, node.id(), kind, whole);
    let Some(deciders) = scope.list.primaries.first_chunk::<DECIDERS>() else {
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
