//! What a client remembers of each bucket's description: how its keys are placed, whether it has a type, and what its writes wait for.
//!
//! All but the last are fixed when a bucket is created, but a bucket can be removed and created again.
//!
//! Invariant: a missing or stale description never fails a request. It is only sent to a node that has to forward it.

use crate::attempts::NodeAttempt;
use crate::calls::{read, timed};
use crate::description::Description;
use crate::error::Error;
use crate::lateness::TimedMethod;
use crate::membership::{Membership, within};
use crate::retry::NO_SUCH_BUCKET;
use rejoin_core::collection::Separator;
use rejoin_core::limits::CLIENT_BUCKETS_MAX;
use rejoin_edits::Layout;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long requests may be misrouted after a bucket was created again with another separator.
const LIFETIME: Duration = Duration::from_secs(60);
/// How long a client does without a new description after no node gave one in time, so that not every request waits.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Descriptions by bucket, each with the time until which it is used.
#[derive(Debug, Default)]
pub(crate) struct Descriptions {
    /// Never held over an await.
    known: Mutex<BTreeMap<String, (Description, Instant)>>,
}

impl Descriptions {
    /// The remembered description, or else a new one.
    pub async fn get(&self, membership: &Membership, bucket: &str, end: Instant) -> Description {
        let known = self.known().get(bucket).cloned();
        match known {
            Some((description, until)) if Instant::now() < until => description,
            _ => self.fetch(membership, bucket, end).await,
        }
    }

    /// Asks a node, and leaves most of the time until `end` to the request that waits for it.
    pub async fn fetch(&self, membership: &Membership, bucket: &str, end: Instant) -> Description {
        let now = Instant::now();
        let end = now + end.saturating_duration_since(now) / 4;
        let description = match describe(membership, bucket, end).await {
            Ok(reply) => {
                let described = reply.bucket.unwrap_or_default();
                let properties = described.properties.unwrap_or_default();
                Description {
                    uses_write_tokens: described.uses_write_tokens,
                    is_typed: !properties.r#type.is_empty(),
                    is_exact: properties.exact == Some(true),
                    merges_edits: Some(properties.edits == Some(true)),
                    layout: Layout::parse(described.layout.as_bytes())
                        .unwrap_or_default()
                        .into(),
                    w: properties.w,
                    quorum: properties.quorum(),
                    separator: Separator::new(&properties.collection_separator).ok(),
                }
            }
            // A caller who may not describe the bucket does not ask again with every request.
            Err(Error::Refused { reason, .. }) if reason != NO_SUCH_BUCKET => {
                Description::default()
            }
            Err(Error::Refused { .. }) => return Description::default(),
            Err(_) => {
                let old = self.known().get(bucket).map(|(old, _)| old.clone());
                self.remember(bucket, old.unwrap_or_default(), RETRY_AFTER);
                return Description::default();
            }
        };
        self.remember(bucket, description.clone(), LIFETIME);
        description
    }

    fn remember(&self, bucket: &str, description: Description, lifetime: Duration) {
        let mut known = self.known();
        if known.len() >= CLIENT_BUCKETS_MAX {
            known.clear();
        }
        known.insert(bucket.to_owned(), (description, Instant::now() + lifetime));
    }

    pub fn may_merge_edits(&self, bucket: &str) -> bool {
        self.known()
            .get(bucket)
            .is_none_or(|(known, _)| known.merges_edits != Some(false))
    }

    pub fn forget(&self, bucket: &str) {
        self.known().remove(bucket);
    }

    /// Records that a get returned a view. A description without a type is then one of an earlier bucket.
    pub fn on_view(&self, bucket: &str) {
        if let Some((description, _)) = self.known().get_mut(bucket) {
            description.is_typed = true;
        }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, (Description, Instant)>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks the nodes until `end`.
pub(crate) async fn describe(
    membership: &Membership,
    bucket: &str,
    end: Instant,
) -> Result<proto::DescribeBucketResponse, Error> {
    let send = |NodeAttempt { line, left, .. }| {
        let bucket = bucket.to_owned();
        let request = timed(proto::DescribeBucketRequest { bucket }, left);
        async move { within(left, line.buckets().describe(request)).await }
    };
    read(membership, (bucket, TimedMethod::Describe), None, end, send).await
}
