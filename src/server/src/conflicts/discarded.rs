//! The part of the inbox that lists the changes which a document has lost, in a bucket that merges edits.
//!
//! Invariant: the size of a page does not grow with the documents.

use crate::admission::deadline::Deadline;
use crate::kv::listing;
use crate::node::{Node, lookup};
use crate::ops::explain::stored;
use crate::status;
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rejoin_core::causality::lifetime::with_shared_expiry;
use rejoin_core::causality::lost_changes;
use rejoin_core::causality::object::Object;
use rejoin_edits::{Layout, LossCause};
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;
use std::cmp::Reverse;
use tonic::Status;

const PAGE_KEYS_MAX: u32 = 8;
/// Of one key, the latest first.
const CHANGES_MAX: usize = 100;
const READS_MAX: usize = 4;

pub async fn page(
    node: &Node,
    mut asked: proto::ListConflictsRequest,
    age_ms_min: u64,
    deadline: Deadline,
) -> Result<proto::InboxListResponse, Status> {
    let bucket = asked.bucket.clone();
    let (_, properties) = lookup::known_bucket(node, &bucket)?;
    let Some(layout) = properties.layout() else {
        return Ok(proto::InboxListResponse::default());
    };
    asked.page_size = Some(asked.page_size.unwrap_or(PAGE_KEYS_MAX).min(PAGE_KEYS_MAX));
    let page = listing::with_losses(node, asked, deadline.left_ms().div_ceil(2)).await?;
    let found = stream::iter(page.keys).map(|key| of_key(node, &bucket, key, layout, deadline));
    let mut discarded: Vec<_> = found.buffered(READS_MAX).try_concat().await?;
    discarded.retain(|change| change.age_ms >= age_ms_min);
    Ok(proto::InboxListResponse {
        conflicts: Vec::new(),
        discarded,
        next_page_token: page.next_page_token,
    })
}

async fn of_key(
    node: &Node,
    bucket: &str,
    key: Bytes,
    layout: &Layout,
    deadline: Deadline,
) -> Result<Vec<proto::DiscardedChange>, Status> {
    let key = decode_key(bucket, key).map_err(status::of_request)?;
    // A save in between moves changes from the versions into the log, so the log is read last.
    let found = lookup::get(node, &key, deadline.left_ms()).await?;
    let log = stored(node, &key).await?.merges;
    let wall_ms = node.clock.now().wall_ms;
    let object = Object::from_parts(&found.context, found.siblings);
    let logged = log.iter().flat_map(|entry| &entry.inputs);
    let object = with_shared_expiry(&object);
    let lost = lost_changes::all(&object, &found.versions, logged, layout, wall_ms);
    let mut lost = Vec::from_iter(lost);
    lost.sort_by_key(|change| Reverse(change.at_ms));
    let changes = lost.into_iter().take(CHANGES_MAX);
    Ok(Vec::from_iter(changes.map(|change| {
        proto::DiscardedChange {
            key: key.bytes().clone(),
            path: change.path,
            value: change.value,
            is_voided: change.cause == LossCause::Voided,
            age_ms: wall_ms.saturating_sub(change.at_ms),
        }
    })))
}
