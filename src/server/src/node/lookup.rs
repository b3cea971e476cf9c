//! The bucket that a request names, as far as this node knows it, and whether the node can serve the request.
//!
//! A node outside of a cluster knows no buckets, and a node that has just started may lack some; neither may report that a bucket
//! does not exist. Every request that needs a bucket finds it here, or fails here.
//!
//! Invariant: a node says `NO_SUCH_BUCKET` only if it has a cluster and has heard from another member since it started.

use super::Node;
use crate::reason::{Outcome, Reason};
use crate::status;
use rejoin_core::bucket::zones::QuorumScope;
use rejoin_core::bucket::{Ack, Properties};
use rejoin_core::coordinator::request::{GetError, GetReply, GetRequest, PutError, ReadOptions};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::names::{BucketName, Key, NodeId};
use tonic::{Code, Status};

/// The bucket of this name, and its properties.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn known_bucket(node: &Node, name: &str) -> Result<(BucketName, Properties), Status> {
    let name = bucket_name(name)?;
    let properties = properties_of(node, &name)?;
    Ok((name, properties))
}

/// The same with the properties that the shards apply, which also follow from its plugins and from the members' releases.
pub fn in_force(node: &Node, name: &str) -> Result<(BucketName, Properties), Status> {
    let (name, properties) = known_bucket(node, name)?;
    let snapshot = node.snapshot();
    let mut properties = snapshot.catalog.restricted(&properties);
    snapshot.apply_plugin_facts(&mut properties);
    properties.previous_release = snapshot.previous_release();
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
    match check_heard(node, name) {
        Err(cannot_know) => cannot_know,
        Ok(()) => status::no_such_bucket(name, node.membership.catalog().unheard_members().next()),
    }
}

/// A get with the bucket's quorum, as a step of another request.
pub async fn get(node: &Node, key: &Key, timeout_ms: u64) -> Result<GetReply, Status> {
    get_within(node, key, None, timeout_ms).await
}

/// The same for a request that may have chosen a local or a global quorum.
pub async fn get_within(
    node: &Node,
    key: &Key,
    quorum: Option<QuorumScope>,
    timeout_ms: u64,
) -> Result<GetReply, Status> {
    properties_of(node, key.bucket())?;
    check_takes_part(node)?;
    let found = node
        .shards
        .get(
            GetRequest {
                key: key.clone(),
                options: ReadOptions {
                    quorum,
                    ..ReadOptions::default()
                },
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
    BucketName::new(name).map_err(|error| status::invalid(Reason::BadName, error))
}

/// A node that has left the cluster cannot reach other replicas, and its own records may have been deleted since.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_takes_part(node: &Node) -> Result<(), Status> {
    if node.takes_part() || !node.has_cluster() {
        return Ok(());
    }
    check_not_held(node)?;
    let snapshot = node.snapshot();
    if !snapshot.placement.has_departed(node.id()) {
        return Err(no_member(node.id()));
    }
    let me = node.id();
    let error = match snapshot.departure_cause(me) {
        Some(departure) => format!(
            "{me} left the cluster by {departure} and serves no keys; ask a member (`rejoin cluster departed` here lists what it holds)"
        ),
        None => format!(
            "{me} left the cluster and serves no keys before it has joined again (`rejoin cluster join {me}`); ask a member"
        ),
    };
    Err(status::new(
        Code::FailedPrecondition,
        Reason::Departed,
        Some(Outcome::NotStored),
        error,
    ))
}

/// A disk that is older than a tombstone proof may hold deleted keys.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_not_held(node: &Node) -> Result<(), Status> {
    if !node.rollback.is_held() {
        return Ok(());
    }
    let error = format!(
        "the disk of {} went backwards, and it serves no keys; ask another member, and see this node's log",
        node.id()
    );
    Err(status::new(
        Code::Unavailable,
        Reason::NoCluster,
        Some(Outcome::NotStored),
        error,
    ))
}

/// A node that waits to join: the members do not answer its replica requests.
fn no_member(me: &NodeId) -> Status {
    let error = format!(
        "{me} is not a member of its cluster yet and serves no keys; ask a member, or let it join \
         with `rejoin cluster join {me}`"
    );
    status::new(
        Code::Unavailable,
        Reason::NoCluster,
        Some(Outcome::NotStored),
        error,
    )
}

/// A node may report a missing bucket only after it has learned the buckets from other nodes. A shard may have answered just
/// before it received that update.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
fn check_heard(node: &Node, bucket: &BucketName) -> Result<(), Status> {
    check_takes_part(node)?;
    let is_known = node.membership.catalog().bucket(&bucket.of(0)).is_some();
    match node.membership.has_heard() && !is_known {
        true => Ok(()),
        false => Err(no_news()),
    }
}

/// A node that has just started may lack what the others know.
fn no_news() -> Status {
    let error = "this node does not know the bucket, and has not heard from another member since it started; try again, or ask another node";
    status::new(
        Code::Unavailable,
        Reason::NoNews,
        Some(Outcome::NotStored),
        error,
    )
}

/// An edit on a node without a cluster would reach no other node, and would be lost when the node finds its cluster.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_editable(node: &Node) -> Result<(), Status> {
    check_takes_part(node)?;
    if node.has_cluster() {
        return Ok(());
    }
    let error = "this node belongs to no cluster yet, so it creates no buckets and takes no \
         plugins; wait until it has joined (check its seeds and its join token), \
         or ask a member";
    Err(status::new(
        Code::FailedPrecondition,
        Reason::NoCluster,
        Some(Outcome::NotStored),
        error,
    ))
}

/// A node that keeps its data in memory, or does not run on Linux, cannot acknowledge durably.
#[allow(clippy::result_large_err)] // Its callers return it as it is.
pub fn check_durability(node: &Node, properties: &Properties) -> Result<(), Status> {
    let is_durable = match properties.dw {
        Some(dw) => dw > 0,
        None => properties.ack == Ack::Durable,
    };
    if !is_durable || node.store.is_durable() {
        return Ok(());
    }
    let error = "this node keeps its data in memory, or does not run on Linux; choose `ack` buffered, and no dw";
    Err(status::invalid(Reason::NotDurable, error))
}
