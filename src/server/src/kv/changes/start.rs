//! Checks a request for changes against its bucket, and finds where its page starts.

use crate::reason::Reason;
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::Properties;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::coordinator::feed::cursor::FeedCursor;
use rejoin_core::limits::KEY_BYTES_MAX;
use rejoin_core::names::BucketName;
use rejoin_core::replica::change_journal::topic::FeedTopic;
use rejoin_core::ring::partition::Partitions;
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
    ring: Partitions,
) -> Result<SavedCursor, Status> {
    let partitions = ring.count();
    let stored = properties.stored_name(bucket);
    let named = match (&asked.collection, slice(asked, partitions)?) {
        (None, slice) => slice.map(FeedCursor::new),
        (Some(name), None) => Some(collection(&stored, name, ring)?),
        (Some(_), Some(_)) => {
            let error = "a collection lies in one partition, and has no slices; leave them out";
            return Err(status::invalid(Reason::BadCollection, error));
        }
    };
    let start = saved.unwrap_or_else(|| SavedCursor {
        bucket: bucket.clone(),
        reading,
        partitions,
        cursor: named
            .clone()
            .unwrap_or_else(|| FeedCursor::new(0..partitions)),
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
    let own = start
        .cursor
        .collection
        .as_ref()
        .map(|name| collection(&stored, name, ring));
    if named.or(own.transpose()?).is_some_and(|named| {
        named.collection != start.cursor.collection
            || named.partitions() != start.cursor.partitions()
    }) {
        return Err(status::invalid(
            Reason::BadCursor,
            "the cursor belongs to another slice or collection; keep one cursor for each",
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

fn collection(stored: &BucketName, name: &Bytes, ring: Partitions) -> Result<FeedCursor, Status> {
    // Copied, because listeners outlive the request and its buffer.
    let name = Bytes::copy_from_slice(name);
    let topic = FeedTopic {
        bucket: stored.clone(),
        collection: Some(name.clone()),
    };
    let error = match (stored.separator(), topic.partition(ring)) {
        (_, Some(partition)) => return Ok(FeedCursor::of_collection(name, partition)),
        (None, _) => format!(
            "the bucket {} has no collections; a bucket gets its `collection_separator` when it is created",
            stored.plain()
        ),
        (Some(separator), _) => format!(
            "a collection is named by the 1 to {KEY_BYTES_MAX} bytes before a key's first separator; give `ann` for the key `ann{separator}1`"
        ),
    };
    Err(status::invalid(Reason::BadCollection, error))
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
