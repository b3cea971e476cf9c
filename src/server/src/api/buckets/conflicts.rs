//! The part of `rejoin.v1.Buckets` that lists the keys in conflict.
//!
//! Works like a listing of all keys, but replicas return only keys with several values. If each replica holds one of two values,
//! none reports a conflict until repair brings the values together.
//!
//! Invariant: it resolves nothing and writes nothing.

use crate::api::key_pages;
use crate::node::server::Node;
use crate::status;
use bytes::Bytes;
use rejoin_core::replica::key_range::KeyFilter;
use rejoin_wire::keys::decode_page;
use rejoin_wire::proto::v1 as proto;
use tonic::Status;

/// One page of the keys in conflict.
pub async fn page(
    node: &Node,
    asked: proto::ListConflictsRequest,
    timeout_ms: u64,
) -> Result<proto::ListConflictsResponse, Status> {
    let partitions = node.snapshot().placement.partitions();
    let asked = proto::ListKeysRequest {
        bucket: asked.bucket,
        prefix: Bytes::new(),
        page_size: asked.page_size,
        page_token: asked.page_token,
    };
    let mut asked = decode_page(asked, partitions).map_err(status::of_page)?;
    asked.wanted = KeyFilter::InConflict;
    let page = key_pages::page(node, &asked, timeout_ms).await?;
    Ok(proto::ListConflictsResponse {
        keys: page.keys,
        next_page_token: page.next_page_token,
    })
}
