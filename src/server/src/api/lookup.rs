//! The bucket that a request names, as far as this node knows it.
//!
//! A node outside of a cluster knows no buckets, and a node that has just started may lack some; neither may report that a bucket
//! does not exist. Every request that needs a bucket finds it here, or fails here.
//!
//! Invariant: a node says `NO_SUCH_BUCKET` only if it has a cluster and has heard from another member since it started.

use super::status;
use crate::node::server::Node;
use rejoin_core::bucket::Properties;
use rejoin_core::coordinator::request::{GetError, GetReply, GetRequest, PutError};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::names::{BucketName, Key};
use tonic::Status;

/// The bucket of this name, and its properties.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn known_bucket(node: &Node, name: &str) -> Result<(BucketName, Properties), Status> {
    let name = bucket_name(name)?;
    let properties = properties_of(node, &name)?;
    Ok((name, properties))
}

/// The properties of a bucket whose name was read before.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn properties_of(node: &Node, name: &BucketName) -> Result<Properties, Status> {
    match node.membership.catalog().bucket(name) {
        Some(properties) => Ok(properties.clone()),
        None => Err(unknown(node, name)),
    }
}

/// Why this node does not know a bucket.
pub fn unknown(node: &Node, name: &BucketName) -> Status {
    if !node.has_cluster() {
        return status::no_cluster();
    }
    match status::check_heard(node, name) {
        Err(cannot_know) => cannot_know,
        Ok(()) => status::no_such_bucket(name),
    }
}

/// A get with the bucket's quorum, as a step of another request.
pub async fn get(node: &Node, key: &Key, timeout_ms: u64) -> Result<GetReply, Status> {
    properties_of(node, key.bucket())?;
    status::check_takes_part(node)?;
    let found = node
        .get(
            GetRequest {
                key: key.clone(),
                r: None,
                pr: None,
            },
            timeout_ms,
        )
        .await;
    Ok(*found.map_err(|error| of_get(node, error))?)
}

/// A failed get. A shard that knows no bucket of this name says no more than that.
pub fn of_get(node: &Node, error: GetError) -> Status {
    match &error {
        GetError::NoSuchBucket(name) => unknown(node, name),
        _ => status::of_get(error),
    }
}

/// A failed get before a conditional put.
pub fn of_condition(node: &Node, error: GetError) -> Status {
    match &error {
        GetError::NoSuchBucket(name) => unknown(node, name),
        _ => status::of_condition(error),
    }
}

/// A failed put or delete.
pub fn of_put(node: &Node, error: PutError) -> Status {
    match &error {
        PutError::NoSuchBucket(name) => unknown(node, name),
        _ => status::of_put(error),
    }
}

/// A record that was not restored.
pub fn of_restore(node: &Node, error: RestoreError) -> Status {
    match &error {
        RestoreError::NoSuchBucket(name) => unknown(node, name),
        _ => status::of_restore(error),
    }
}

/// A name as clients give it.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn bucket_name(name: &str) -> Result<BucketName, Status> {
    BucketName::new(name).map_err(|error| status::invalid("BAD_NAME", error))
}
