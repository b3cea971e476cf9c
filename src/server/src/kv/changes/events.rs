//! Turns the keys of a page into events, with their views in a bucket that has a type.
//!
//! Invariant: the first key of a page is always dealt with, so no key blocks the feed.

use crate::admission::deadline::Deadline;
use crate::kv::merge_review::MergeReview;
use crate::kv::view::{RETRY_PAUSE, Viewer};
use crate::plugins::host::PluginHost;
use crate::status;
use prost::Message as _;
use rejoin_core::causality::document::context_of;
use rejoin_core::coordinator::feed::page::{FeedKey, FeedPage, FeedValue};
use rejoin_core::limits::feeds::FEED_PAGE_BYTES;
use rejoin_core::limits::scans::{GUEST_RETRIES_MAX, SCAN_PAGE_FUEL};
use rejoin_core::names::{BucketName, Key};
use rejoin_wire::key_value::{encode_resolved, encode_value};
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

pub struct EventWriter<'a> {
    host: &'a PluginHost,
    bucket: &'a BucketName,
    viewer: Option<Viewer>,
    check: Option<MergeReview>,
    deadline: Deadline,
    fuel: u64,
}

struct KeyEvent {
    change: proto::FeedChange,
    /// Its error may not recur.
    is_worth_retrying: bool,
}

impl<'a> EventWriter<'a> {
    pub fn new(
        host: &'a PluginHost,
        bucket: &'a BucketName,
        is_raw: bool,
        deadline: Deadline,
    ) -> Self {
        let viewer = Viewer::new(&host.node, bucket).filter(|_| !is_raw);
        Self {
            host,
            bucket,
            viewer,
            check: MergeReview::new(&host.node, bucket, is_raw),
            deadline,
            fuel: 0,
        }
    }

    /// The events, and the number of the page's keys that they stand for.
    pub async fn write(
        mut self,
        page: &FeedPage,
    ) -> Result<(Vec<proto::FeedChange>, usize), Status> {
        let reserve_ms = self.deadline.left_ms() / 2;
        let mut changes = Vec::new();
        let mut shown = 0;
        let mut bytes = 0;
        // Once retries have not helped, the rest of the page does without them.
        let mut has_given_up = false;
        for found in Vec::from_iter(page.keys()) {
            if shown > 0 && (self.fuel >= SCAN_PAGE_FUEL || self.deadline.left_ms() < reserve_ms) {
                break;
            }
            let mut event = self.event(found).await?;
            if event.is_worth_retrying && !has_given_up {
                if shown > 0 {
                    break;
                }
                event = self.retry(found, event, reserve_ms).await?;
                has_given_up = event.is_worth_retrying;
            }
            if found.is_event {
                bytes += event.change.encoded_len();
                if shown > 0 && bytes > FEED_PAGE_BYTES {
                    break;
                }
                changes.push(event.change);
            }
            shown += 1;
        }
        Ok((changes, shown))
    }

    async fn retry(
        &mut self,
        found: FeedKey<'_>,
        mut event: KeyEvent,
        reserve_ms: u64,
    ) -> Result<KeyEvent, Status> {
        for _ in 0..GUEST_RETRIES_MAX {
            if !event.is_worth_retrying
                || self.deadline.left_ms() < reserve_ms + RETRY_PAUSE.as_millis() as u64
            {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            event = self.event(found).await?;
        }
        Ok(event)
    }

    async fn event(&mut self, found: FeedKey<'_>) -> Result<KeyEvent, Status> {
        let key = Key::new(self.bucket.clone(), found.key.clone())
            .map_err(|error| status::internal(error.to_string()))?;
        let FeedValue {
            mut shown,
            mut error,
            stale_at_ms,
        } = found.value.clone();
        let mut is_worth_retrying = false;
        let deleted = shown.versions.is_empty();
        if let Some(check) = &self.check {
            let values = (&mut shown.versions, &mut shown.resolved);
            let timeout_ms = self.deadline.left_ms() / 2;
            match check
                .apply(self.host, &key, found.object, values, timeout_ms)
                .await
            {
                Ok(checked) => {
                    self.fuel += checked.fuel;
                    is_worth_retrying = checked.passing_failure.is_some();
                    error = error.or(checked.passing_failure);
                }
                Err(failure) => {
                    is_worth_retrying = failure.code() == Code::Unavailable;
                    error = Some(failure.message().to_owned());
                    shown.versions.clear();
                }
            }
        }
        let is_withheld = !deleted && shown.versions.is_empty();
        if let Some(viewer) = self.viewer.as_ref().filter(|_| !is_withheld) {
            let viewed = viewer
                .show(
                    self.host,
                    &key,
                    &mut shown.versions,
                    &mut shown.resolved,
                    self.deadline.left_ms() / 2,
                )
                .await;
            is_worth_retrying = viewed
                .as_ref()
                .is_err_and(|failure| failure.code() == Code::Unavailable);
            self.fuel += viewed.as_ref().unwrap_or(&0);
            error = viewed.err().map(|failure| failure.message().to_owned());
            shown.versions.retain(|_| error.is_none());
        }
        let change = proto::FeedChange {
            key: found.key.clone(),
            partition: found.partition.0.into(),
            deleted,
            is_view: self.viewer.is_some() && !shown.versions.is_empty(),
            stale_at_ms,
            context: context_of(found.object, &shown.versions).encode(&key),
            values: shown.versions.into_iter().map(encode_value).collect(),
            resolved: Some(encode_resolved(shown.resolved)),
            error: error.unwrap_or_default(),
        };
        Ok(KeyEvent {
            change,
            is_worth_retrying,
        })
    }
}
