//! Conditions in a cluster that cannot order writes yet: a quorum get, a comparison, and then an unconditional write.
//!
//! Nothing is locked between the get and the write, so two concurrent writes can both pass. They then become siblings. From
//! `ORDERED_WRITES_SINCE` on, the core checks conditions instead.
//!
//! Invariant: a condition that was not checked, for whatever reason, stores nothing.

use crate::admission::deadline::Deadline;
use crate::node::{Node, lookup};
use crate::status;
use rejoin_core::causality::context::Context;
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::condition::WriteCondition;
use rejoin_core::coordinator::request::{GetError, ReadOptions};
use rejoin_core::coordinator::request::{GetRequest, PutRequest};
use tonic::Status;

/// Checks the condition of a write. Returns the context to write with.
pub async fn check(
    node: &Node,
    request: &PutRequest,
    condition: WriteCondition,
    deadline: Deadline,
) -> Result<Context, Status> {
    let get = GetRequest {
        key: request.key.clone(),
        options: ReadOptions {
            quorum: request.options.zones.quorum,
            ..ReadOptions::default()
        },
    };
    let found = node.shards.get(get, deadline.left_ms()).await;
    let found = found.map_err(|error| lookup::of_put(node, error.into()))?;
    if found.is_unconfirmed {
        return Err(status::of_put(GetError::NoWholeReplica.into()));
    }
    let wall_ms = match condition {
        // The contexts of earlier releases do not say whether the value had expired, so expiry must not count.
        WriteCondition::IfContext => 0,
        WriteCondition::IfAbsent | WriteCondition::IfPresent => node.clock.now().wall_ms,
    };
    let object = Object::from_parts(&found.context, found.siblings);
    let mut context = condition
        .check(&request.context, &object, wall_ms)
        .map_err(|failure| status::of_put(failure.into()))?;
    // A delete with an absent context would remove what is written meanwhile.
    context.fastest = context.fastest.or(found.context.fastest);
    Ok(context)
}
