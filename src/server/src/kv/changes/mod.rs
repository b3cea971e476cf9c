//! `Kv.Changes`: asks a shard for a page of a bucket's change feed, again and again while the request may wait.
//!
//! Invariant: a page without events that is not caught up for lack of replicas is an error, so that clients try another node.

mod events;
mod start;

use crate::admission::deadline::Deadline;
use crate::node::lookup;
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use events::EventWriter;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::coordinator::feed::FeedRequest;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::coordinator::feed::page::FeedProgress;
use rejoin_core::limits::feeds::{CURSOR_BYTES_MAX, FEED_POLL_MS, FEED_WAIT_MS_MAX};
use rejoin_core::limits::{DEADLINE_DEFAULT_MS, PAGE_KEYS_MAX};
use rejoin_wire::feed_cursor::SavedCursor;
use rejoin_wire::keys::decode_page_size;
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// A wait ends so long before the client's deadline, or halfway there, so that a last change can still be read.
const READING_MS: u64 = 2_000;

/// `call_ms` is the client's timeout, if it has set one.
pub async fn page(
    host: &PluginHost,
    asked: proto::ChangesRequest,
    call_ms: Option<u64>,
) -> Result<proto::ChangesResponse, Status> {
    let node = &host.node;
    let begun = Instant::now();
    let keys_max =
        decode_page_size(asked.page_size.or(Some(PAGE_KEYS_MAX as u32))).map_err(|_| {
            let advice =
                format!("give a page size of 1 to {PAGE_KEYS_MAX} keys, or none for the most");
            status::invalid(Reason::BadPageSize, advice)
        })?;
    let allowed_ms = call_ms.map_or(FEED_WAIT_MS_MAX, |call_ms| {
        call_ms - READING_MS.min(call_ms / 2)
    });
    let wait = Duration::from_millis(
        u64::from(asked.wait_ms)
            .min(FEED_WAIT_MS_MAX)
            .min(allowed_ms),
    );
    let mut saved = (!asked.cursor.is_empty())
        .then(|| SavedCursor::decode(&asked.cursor))
        .transpose()
        .map_err(|error| status::invalid(Reason::BadCursor, error))?;
    loop {
        let (bucket, properties) = lookup::known_bucket(node, &asked.bucket)?;
        lookup::check_takes_part(node)?;
        let snapshot = node.snapshot();
        let mut properties = snapshot.catalog.restricted(&properties);
        let reading = ReadPolicy::of(&properties);
        snapshot.apply_plugin_facts(&mut properties);
        let mut start = start::cursor(
            &asked,
            saved,
            (&bucket, &properties),
            reading,
            snapshot.placement.partitions().count(),
        )?;
        // Another resolver shows other values although nothing was written. As with any reset, the cursor says so first.
        if start.reading != reading {
            start.reading = reading;
            start.cursor = FeedCursor::new(start.cursor.partitions());
            return Ok(proto::ChangesResponse {
                cursor: start.encode(),
                ..proto::ChangesResponse::default()
            });
        }
        let deadline = call_ms.map_or_else(
            || Deadline::after(DEADLINE_DEFAULT_MS),
            |call_ms| {
                Deadline::within(Duration::from_millis(call_ms).saturating_sub(begun.elapsed()))
            },
        );
        let request = FeedRequest {
            bucket: properties.stored_name(&bucket),
            cursor: start.cursor,
            keys_max,
            wait_ms: (wait
                .saturating_sub(begun.elapsed())
                .as_micros()
                .div_ceil(1_000) as u64)
                .min(FEED_POLL_MS),
        };
        let page = node
            .shards
            .feed(request, deadline.left_ms())
            .await
            .map_err(|error| lookup::of_get(node, error))?;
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
        let (changes, shown) = EventWriter::new(host, &bucket, &properties, asked.raw, deadline)
            .write(&page)
            .await?;
        let FeedProgress {
            cursor,
            reset,
            reset_done,
            is_caught_up,
        } = page.finish(shown);
        start.cursor = cursor;
        if is_empty && is_caught_up && begun.elapsed() < wait && !node.feed.is_closed() {
            saved = Some(start);
            continue;
        }
        let cursor = start.encode();
        if cursor.len() > CURSOR_BYTES_MAX {
            let error = format!(
                "the cursor would have {} bytes, and the limit is {CURSOR_BYTES_MAX}; read the bucket in slices",
                cursor.len()
            );
            return Err(status::invalid(Reason::BadSlice, error));
        }
        return Ok(proto::ChangesResponse {
            changes,
            cursor,
            caught_up: is_caught_up,
            resets: reset.iter().map(|partition| partition.0.into()).collect(),
            resets_done: reset_done
                .iter()
                .map(|partition| partition.0.into())
                .collect(),
        });
    }
}
