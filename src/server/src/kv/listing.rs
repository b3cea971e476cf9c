//! Pages of keys: walks the partitions of the ring in order until a page is full.
//!
//! Several partitions are queried ahead, concurrently; keys that do not fit are fetched again for the next page. The walk writes
//! nothing, and keeps nothing between two pages.
//!
//! Invariant: a page's token names the first position that the page did not show, so pages neither overlap nor leave anything
//! out.

use crate::admission::deadline::Deadline;
use crate::node::{Node, lookup};
use crate::runtime::inbox::ListOutcome;
use crate::status;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::TryStreamExt as _;
use futures_util::stream;
use rejoin_core::coordinator::listing::LiveKeys;
use rejoin_core::coordinator::request::{GetError, ReadOptions};
use rejoin_core::limits::{LIST_ITEMS_MAX, LIST_PARTITIONS_MAX};
use rejoin_core::names::BucketName;
use rejoin_core::replica::key_range::{KeyFilter, KeyRange};
use rejoin_core::ring::partition::PartitionId;
use rejoin_wire::key_value::decode_key;
use rejoin_wire::keys::{Cursor, PageRequest, decode_page};
use rejoin_wire::proto::v1 as proto;
use std::time::{Duration, Instant};
use tonic::Status;

/// Gets that one page of conflicts has in flight.
const DOCUMENT_GETS_MAX: usize = 16;

/// The fewest items that a replica is asked to scan: deleted keys count as well.
const ITEMS_MIN: usize = 16;

/// A page that is being built.
struct PageWalk<'a> {
    node: &'a Node,
    asked: &'a PageRequest,
    keys: Vec<Bytes>,
    /// The first position that was not scanned.
    reached: Cursor,
    /// The deadline of the last request.
    until: Instant,
    is_partial: bool,
}

/// What a walk does next.
enum WalkStep {
    GoOn,
    End,
}

/// The page that a client asks for. It ends early when half of the time is over, or the rest cannot be reached.
pub async fn page(
    node: &Node,
    asked: &PageRequest,
    timeout_ms: u64,
) -> Result<proto::ListKeysResponse, Status> {
    let begun = Instant::now();
    let mut walk = PageWalk {
        node,
        asked,
        keys: Vec::new(),
        is_partial: false,
        reached: asked.from.clone(),
        until: begun + Duration::from_millis(timeout_ms),
    };
    let half_time = begun + Duration::from_millis(timeout_ms / 2);
    let timeout = Duration::from_millis(timeout_ms);
    let _page = node.shards.bulk_reads.begin(&asked.bucket, timeout).await;
    let walked = walk.run(half_time).await;
    match walked {
        Err(error) if walk.reached == asked.from || is_unknown(&error) => {
            Err(lookup::of_get(node, error))
        }
        // Return the keys found so far; the next page gets the same error if it persists.
        Err(_) | Ok(()) => Ok(walk.into_response()),
    }
}

/// A walk that loses its bucket on the way has no page to show.
fn is_unknown(error: &GetError) -> bool {
    matches!(error, GetError::NoSuchBucket(_))
}

/// Some key of a bucket, if it has any. A bucket is known to be empty only if every partition answers.
pub async fn first(
    node: &Node,
    bucket: &BucketName,
    timeout_ms: u64,
) -> Result<Option<Bytes>, Status> {
    let until = Instant::now() + Duration::from_millis(timeout_ms);
    let from = Cursor {
        partition: PartitionId(0),
        after: Bytes::new(),
    };
    let asked = PageRequest {
        bucket: bucket.clone(),
        prefix: Bytes::new(),
        keys_max: 1,
        options: ReadOptions::default(),
        wanted: KeyFilter::Live,
        from: from.clone(),
    };
    let mut walk = PageWalk {
        node,
        asked: &asked,
        keys: Vec::new(),
        is_partial: false,
        reached: from,
        until,
    };
    let outcome = walk.run(until).await;
    let is_over = walk.reached.partition.0 >= node.snapshot().placement.partitions().count();
    match (walk.keys.pop(), outcome) {
        (Some(key), _) => Ok(Some(key)),
        (None, Err(error)) => Err(lookup::of_get(node, error)),
        (None, Ok(())) if is_over => Ok(None),
        (None, Ok(())) => Err(status::of_get(GetError::NoAnswer)),
    }
}

impl PageWalk<'_> {
    async fn run(&mut self, half_time: Instant) -> Result<(), GetError> {
        let first = self.asked.from.clone();
        let partitions = self.node.snapshot().placement.partitions().count();
        let (node, asked, until) = (self.node, self.asked, self.until);
        let questions = (first.partition.0..partitions).map(|partition| {
            let partition = PartitionId(partition);
            let after = match partition == first.partition {
                true => first.after.clone(),
                false => Bytes::new(),
            };
            ask(node, asked, Cursor { partition, after }, until)
        });
        let mut answers =
            std::pin::pin!(futures_util::stream::iter(questions).buffered(LIST_PARTITIONS_MAX));
        while let Some(answer) = answers.next().await {
            if let WalkStep::End = self.partition(*answer?, half_time).await? {
                break;
            }
        }
        Ok(())
    }

    /// Takes a partition to its end, step by step, from the first answer on.
    async fn partition(
        &mut self,
        first: LiveKeys,
        half_time: Instant,
    ) -> Result<WalkStep, GetError> {
        let mut step = first;
        loop {
            if let WalkStep::End = self.take(step) {
                return Ok(WalkStep::End);
            }
            if Instant::now() >= half_time {
                return Ok(WalkStep::End);
            }
            if self.reached.after.is_empty() {
                return Ok(WalkStep::GoOn);
            }
            let reached = self.reached.clone();
            step = *ask(self.node, self.asked, reached, self.until).await?;
        }
    }

    /// Adds the keys that still fit; the next page begins at the first key that does not.
    fn take(&mut self, step: LiveKeys) -> WalkStep {
        self.is_partial |= step.is_partial;
        let room = self.asked.keys_max - self.keys.len();
        if step.live.len() > room {
            self.keys.extend(step.live.into_iter().take(room));
            if let Some(last) = self.keys.last() {
                self.reached.after = last.clone();
            }
            return WalkStep::End;
        }
        self.keys.extend(step.live);
        match step.next {
            Some(after) => self.reached.after = after,
            None => {
                self.reached.partition.0 += 1;
                self.reached.after = Bytes::new();
            }
        }
        match self.keys.len() == self.asked.keys_max {
            true => WalkStep::End,
            false => WalkStep::GoOn,
        }
    }

    fn into_response(self) -> proto::ListKeysResponse {
        let is_over =
            self.reached.partition.0 >= self.node.snapshot().placement.partitions().count();
        let PageRequest { bucket, prefix, .. } = self.asked;
        proto::ListKeysResponse {
            keys: self.keys,
            is_partial: self.is_partial,
            next_page_token: match is_over {
                true => Bytes::new(),
                false => self.reached.encode(bucket, prefix),
            },
        }
    }
}

async fn ask(node: &Node, asked: &PageRequest, from: Cursor, until: Instant) -> ListOutcome {
    let left = until.saturating_duration_since(Instant::now());
    let key_range = KeyRange {
        bucket: asked.bucket.clone(),
        partition: from.partition,
        prefix: asked.prefix.clone(),
        after: from.after,
        items_max: asked.keys_max.clamp(ITEMS_MIN, LIST_ITEMS_MAX),
        wanted: asked.wanted,
    };
    node.shards
        .list(key_range, asked.options, left.as_millis().max(1) as u64)
        .await
}

/// One page of the keys in conflict: replicas return only keys with several values.
///
/// If each replica holds one of two values, none reports a conflict until repair brings the values together.
pub async fn conflicts(
    node: &Node,
    asked: proto::ListConflictsRequest,
    timeout_ms: u64,
) -> Result<proto::ListConflictsResponse, Status> {
    let asked = filtered(node, asked, KeyFilter::InConflict)?;
    let page = if lookup::properties_of(node, &asked.bucket)?.merges_edits() {
        let deadline = Deadline::after(timeout_ms);
        let mut page = page(node, &asked, timeout_ms.div_ceil(2)).await?;
        let read = stream::iter(page.keys).map(|key| undecided(node, &asked.bucket, key, deadline));
        let read: Vec<_> = read.buffered(DOCUMENT_GETS_MAX).try_collect().await?;
        page.keys = read.into_iter().flatten().collect();
        page
    } else {
        page(node, &asked, timeout_ms).await?
    };
    Ok(proto::ListConflictsResponse {
        keys: page.keys,
        next_page_token: page.next_page_token,
    })
}

/// One page of the documents that may have lost a change.
pub async fn with_losses(
    node: &Node,
    asked: proto::ListConflictsRequest,
    timeout_ms: u64,
) -> Result<proto::ListKeysResponse, Status> {
    page(
        node,
        &filtered(node, asked, KeyFilter::WithLosses)?,
        timeout_ms,
    )
    .await
}

fn filtered(
    node: &Node,
    asked: proto::ListConflictsRequest,
    wanted: KeyFilter,
) -> Result<PageRequest, Status> {
    let partitions = node.snapshot().placement.partitions();
    let asked = proto::ListKeysRequest {
        bucket: asked.bucket,
        prefix: Bytes::new(),
        page_size: asked.page_size,
        page_token: asked.page_token,
        allow_partial: false,
    };
    let asked = decode_page(asked, partitions).map_err(status::of_page)?;
    Ok(PageRequest { wanted, ..asked })
}

/// The key, if the bucket's rule leaves a field of its document undecided. The stored versions alone do not say.
async fn undecided(
    node: &Node,
    bucket: &BucketName,
    key: Bytes,
    deadline: Deadline,
) -> Result<Option<Bytes>, Status> {
    let named = decode_key(bucket.as_str(), key.clone()).map_err(status::of_request)?;
    let found = lookup::get(node, &named, deadline.left_ms()).await?;
    Ok((found.versions.len() > 1).then_some(key))
}
