//! Checks a request for changes against its bucket, and finds where its page starts.

use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::names::BucketName;
use rejoin_wire::feed_cursor::SavedCursor;
use rejoin_wire::proto::v1 as proto;
use std::cmp::Ordering;
use std::ops::Range;
use tonic::Status;

pub fn cursor(
    asked: &proto::ChangesRequest,
    saved: Option<SavedCursor>,
    (bucket, properties): (&BucketName, &Properties),
    reading: ReadPolicy,
    partitions: u16,
) -> Result<SavedCursor, Status> {
    let slice = slice(asked, partitions)?;
    let start = saved.unwrap_or_else(|| SavedCursor {
        bucket: bucket.clone(),
        reading,
        partitions,
        cursor: FeedCursor::new(slice.clone().unwrap_or(0..partitions)),
    });
    if start.bucket != *bucket {
        return Err(status::invalid(
            Reason::BadCursor,
            format!(
                "the cursor belongs to the bucket {}, not to {bucket}",
                start.bucket
            ),
        ));
    }
    match start.reading.generation.cmp(&reading.generation) {
        Ordering::Less => {
            let error = format!(
                "the bucket {bucket} of this cursor has been removed; start without a cursor to follow the new one of this name"
            );
            return Err(status::missing(Reason::BucketRemoved, error));
        }
        Ordering::Equal if start.partitions == partitions => {}
        _ => {
            return Err(status::invalid(
                Reason::BadCursor,
                "the cursor belongs to another cluster; start again without one",
            ));
        }
    }
    if slice.is_some_and(|slice| slice != start.cursor.partitions()) {
        return Err(status::invalid(
            Reason::BadCursor,
            "the cursor belongs to another slice; keep one cursor for each slice",
        ));
    }
    if properties.feed.is_none() {
        let error = format!(
            "the bucket {bucket} has no change feed; turn it on with `rejoin bucket set {bucket} --changes 7d`"
        );
        return Err(status::not_now(Reason::NoFeed, error));
    }
    Ok(start)
}

/// None if the request names no slice.
fn slice(asked: &proto::ChangesRequest, partitions: u16) -> Result<Option<Range<u16>>, Status> {
    let proto::ChangesRequest { slice, slices, .. } = *asked;
    if slice == 0 && slices == 0 {
        return Ok(None);
    }
    if slice >= slices || slices > partitions.into() {
        let error = format!(
            "slice {slice} of {slices} does not exist; give 1 to {partitions} slices, and count them from 0"
        );
        return Err(status::invalid(Reason::BadSlice, error));
    }
    let edge = |slice: u32| (slice * u32::from(partitions) / slices) as u16;
    Ok(Some(edge(slice)..edge(slice + 1)))
}
