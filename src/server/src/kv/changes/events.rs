//! Turns the objects of a page into events, with the values that a get would show.
//!
//! Invariant: the first key of a page is always dealt with, so no key blocks the feed.

use crate::admission::deadline::Deadline;
use crate::kv::view::{RETRIES_MAX, RETRY_PAUSE, Viewer};
use crate::plugins::host::PluginHost;
use crate::status;
use prost::Message as _;
use rejoin_core::bucket::{Policy, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::coordinator::feed::page::{FeedKey, FeedPage};
use rejoin_core::coordinator::request::Resolved;
use rejoin_core::coordinator::shown::{PolicyStep, ShownValues};
use rejoin_core::limits::feeds::FEED_PAGE_BYTES;
use rejoin_core::limits::scans::SCAN_PAGE_FUEL;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_wire::key_value::{encode_resolved, encode_value};
use rejoin_wire::proto::v1 as proto;
use tonic::{Code, Status};

pub struct EventWriter<'a> {
    host: &'a PluginHost,
    bucket: &'a BucketName,
    properties: &'a Properties,
    viewer: Option<Viewer>,
    deadline: Deadline,
    wall_ms: u64,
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
        properties: &'a Properties,
        is_raw: bool,
        deadline: Deadline,
    ) -> Self {
        let viewer = Viewer::new(&host.node, bucket).filter(|_| !is_raw);
        Self {
            host,
            bucket,
            properties,
            viewer,
            deadline,
            wall_ms: host.node.clock.now().wall_ms,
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
            if found.has_changed || !event.change.deleted {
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
        for _ in 0..RETRIES_MAX {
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
        let (mut shown, mut error) = self.resolve(&key, found.object).await;
        let mut is_worth_retrying = error.is_some();
        let deleted = shown.versions.is_empty();
        if let Some(viewer) = &self.viewer {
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
            stale_at_ms: self.stale_at_ms(found.object, &shown),
            values: shown.versions.into_iter().map(encode_value).collect(),
            context: found.object.context().encode(&key),
            resolved: Some(encode_resolved(shown.resolved)),
            error: error.unwrap_or_default(),
        };
        Ok(KeyEvent {
            change,
            is_worth_retrying,
        })
    }

    /// Also returns the resolver's failure, if another node or a later read may not meet it.
    async fn resolve(&mut self, key: &Key, object: &Object) -> (ShownValues, Option<String>) {
        let (binding, siblings) = match PolicyStep::new(object, self.properties, self.wall_ms) {
            PolicyStep::Show(shown) => return (shown, None),
            PolicyStep::Resolve(binding, siblings) => (binding, siblings),
        };
        let question = Question {
            key: key.clone().within(self.properties.stored_name(self.bucket)),
            binding: binding.clone(),
            ask: Ask::Resolve(siblings.clone()),
        };
        let answer = self
            .host
            .guests
            .ask(None, question, self.deadline.left_ms() / 2)
            .await;
        self.fuel += answer.fuel().unwrap_or(0);
        let error = match &answer {
            Answer::Failed(failure) if !failure.is_deterministic() => Some(failure.to_string()),
            _ => None,
        };
        (
            ShownValues::answered(answer, binding, &siblings, self.properties.value_bytes_max),
            error,
        )
    }

    /// When the expiry of some siblings changes what a merge shows, which no write and no removal will report.
    fn stale_at_ms(&self, object: &Object, shown: &ShownValues) -> Option<u64> {
        if !matches!(shown.resolved, Resolved::Merged { .. }) {
            return None;
        }
        let object = self.properties.with_expiry(object);
        let expiries = || {
            object
                .live(self.wall_ms)
                .map(|version| version.expires_at_ms.unwrap_or(u64::MAX))
        };
        let first = if self.properties.policy == Policy::LastWriteWins {
            shown.versions.first()?.expires_at_ms?
        } else {
            expiries().min()?
        };
        (first < expiries().max()?).then_some(first)
    }
}
