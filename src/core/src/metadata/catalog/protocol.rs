//! The peer protocol version that the catalog's buckets need of every node.
//!
//! An earlier release sees no bucket in the row of one with a type or collections, and cannot read its keys. As a replica it
//! would count for transfers and repairs without holding them. It would also store puts that a resolver's `editor` has not parsed.
//!
//! Invariant: a catalog without such a bucket accepts every version.

use super::Catalog;
use crate::metadata::row::LIBRARIES_SINCE;
use crate::names::{BucketName, NodeId};

/// A node cannot take part, because it would not understand one of the buckets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "node {node} speaks version {found} of the peer protocol, and the bucket {bucket} needs version {needed} for its type, collections, zones, request ids, feed, expiry, resolver or validator; upgrade the node, or remove every such bucket"
)]
pub struct NodeTooOld {
    pub node: NodeId,
    pub found: u32,
    pub bucket: BucketName,
    pub needed: u32,
}

impl Catalog {
    /// Checks that a node whose highest protocol version is `found` understands every bucket.
    pub fn check_protocol(&self, node: &NodeId, found: u32) -> Result<(), NodeTooOld> {
        for (bucket, properties) in self.buckets() {
            let mut needed = properties.protocol_needed();
            if self.parses_puts(properties) {
                needed = needed.max(LIBRARIES_SINCE);
            }
            needed = needed.max(self.validator_sight(properties).since());
            if found < needed {
                return Err(NodeTooOld {
                    node: node.clone(),
                    found,
                    bucket: bucket.clone(),
                    needed,
                });
            }
        }
        Ok(())
    }
}
