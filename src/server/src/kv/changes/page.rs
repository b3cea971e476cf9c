//! Asks a shard for one page of a change feed, and encodes it.
//!
//! Invariant: a page without events that is not caught up for lack of replicas is an error, so that clients try another node.

use super::events::EventWriter;
use super::start;
use crate::admission::deadline::Deadline;
use crate::node::lookup;
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::runtime::feed_waiters::FeedWaiter;
use crate::status;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::wake::FeedInterest;
use rejoin_core::limits::PAGE_KEYS_MAX;
use rejoin_core::limits::feeds::CURSOR_BYTES_MAX;
use rejoin_wire::feed_cursor::SavedCursor;
use rejoin_wire::keys::decode_page_size;
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

/// The page, and what to wait on if it is empty and has caught up.
pub async fn read<'a>(
    host: &'a PluginHost,
    asked: &proto::ChangesRequest,
    deadline: Deadline,
) -> Result<(proto::ChangesResponse, Option<FeedWaiter<'a>>), Status> {
    let node = &host.node;
    let keys_max =
        decode_page_size(asked.page_size.or(Some(PAGE_KEYS_MAX as u32))).map_err(|_| {
            let advice =
                format!("give a page size of 1 to {PAGE_KEYS_MAX} keys, or none for the most");
            status::invalid(Reason::BadPageSize, advice)
        })?;
    let saved = (!asked.cursor.is_empty())
        .then(|| SavedCursor::decode(&asked.cursor))
        .transpose()
        .map_err(|error| status::invalid(Reason::BadCursor, error))?;
    let (bucket, properties) = lookup::known_bucket(node, &asked.bucket)?;
    lookup::check_takes_part(node)?;
    let reading = ReadPolicy::of(&node.membership.catalog().restricted(&properties));
    let partitions = node.snapshot().placement.partitions();
    let mut start = start::cursor(asked, saved, (&bucket, &properties), reading, partitions)?;
    // Another resolver shows other values although nothing was written. As with any reset, the cursor says so first.
    if start.reading != reading {
        start.reading = reading;
        start.cursor.reset();
        return Ok((empty_response(&start)?, None));
    }
    let stored = properties.stored_name(&bucket);
    let waiter = node
        .feed
        .waiters
        .add(FeedInterest::new(&stored, &start.cursor));
    let request = FeedRequest {
        bucket: stored,
        cursor: start.cursor.clone(),
        keys_max,
        listens: asked.wait_ms > 0,
        is_viewed: properties.is_typed() && !asked.raw,
    };
    let page = node
        .shards
        .feed(request, deadline.left_ms())
        .await
        .map_err(|error| lookup::of_get(node, error))?;
    // The shard learns of a new policy a moment later than the node, and a cursor vouches for one policy.
    if page.reading != reading {
        return Ok((empty_response(&start)?, None));
    }
    let is_empty = page.is_empty();
    if is_empty && page.lacks_quorum {
        let error = "too few owners of some partitions have answered, and the others have no changes; retry with the same cursor";
        return Err(status::new(
            Code::Unavailable,
            Reason::TooFewReplicas,
            None,
            error,
        ));
    }
    let (changes, shown) = EventWriter::new(host, &bucket, asked.raw, deadline)
        .write(&page)
        .await?;
    let progress = page.finish(shown);
    start.cursor = progress.cursor;
    let response = proto::ChangesResponse {
        changes,
        caught_up: progress.is_caught_up,
        resets: progress.reset.iter().map(|it| it.0.into()).collect(),
        resets_done: progress.reset_done.iter().map(|it| it.0.into()).collect(),
        ..empty_response(&start)?
    };
    Ok((
        response,
        (is_empty && progress.is_caught_up).then_some(waiter),
    ))
}

fn empty_response(saved: &SavedCursor) -> Result<proto::ChangesResponse, Status> {
    let cursor = saved.encode();
    if cursor.len() > CURSOR_BYTES_MAX {
        let error = format!(
            "the cursor would have {} bytes, and the limit is {CURSOR_BYTES_MAX}; read the bucket in slices",
            cursor.len()
        );
        return Err(status::invalid(Reason::BadSlice, error));
    }
    Ok(proto::ChangesResponse {
        cursor,
        collection: saved.cursor.collection.clone().unwrap_or_default(),
        ..proto::ChangesResponse::default()
    })
}
