//! Stores one record of an import.
//!
//! A record is compared with what its key holds, and only what is missing is written. The first value is written under a
//! condition, so that a concurrent writer is noticed. States of a data type are merged by the node, which is idempotent.
//! Plain content for a type becomes an operation under a condition.
//!
//! Invariant: repeating an import adds nothing, and a stored value is replaced or deleted only with `--if-exists replace`.

use super::content::{PlainContent, ViewShape};
use super::line::{ImportRecord, RecordExpiry, RecordValue};
use super::rehearsal::{EarlierWrite, RehearsedWrites};
use crate::arguments::bucket::quorum_choice;
use crate::arguments::data::{IfExists, ImportArgs};
use crate::call_pool::CallPool;
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use crate::lines::LineError;
use crate::readable::count;
use crate::retry::retrying;
use bytes::Bytes;
use rejoin_client::automatic_ids;
use rejoin_core::causality::document;
use rejoin_core::escape::escape;
use rejoin_core::limits::{TTL_MS_MAX, VALUE_BYTES_MAX};
use rejoin_security::rfc3339::now_ms;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use std::cell::{Cell, RefCell};
use tonic::Status;
use tonic_types::StatusExt as _;

/// How often a record is compared again while another client keeps writing its key.
const RACES_MAX: usize = 3;
/// An operation carries its expiry as a time to live, so the stored time differs by the delay and the skew of the clocks.
const EXPIRY_SKEW_MS_MAX: u64 = 60_000;

pub struct Importer<'a> {
    pub pool: &'a CallPool<'a>,
    pub arguments: &'a ImportArgs,
    pub properties: &'a proto::Properties,
    pub shape: Option<ViewShape>,
    /// The cluster has one member, and so no partition.
    pub is_alone: bool,
    /// Such a put can still take effect after a later line has replaced its value.
    pub has_unanswered_put: Cell<bool>,
    /// Empty unless it is a dry run.
    pub rehearsed: RefCell<RehearsedWrites>,
}

pub enum RecordOutcome {
    Stored {
        warnings: Vec<String>,
    },
    /// The key already has this content.
    Unchanged,
    /// The key has a later state, which includes this one.
    Superseded,
    /// The key has other content, which stays.
    Kept,
    Expired {
        deletes_key: bool,
    },
}

impl Importer<'_> {
    fn is_typed(&self) -> bool {
        !self.properties.r#type.is_empty()
    }

    /// Whether an expiry is to be replaced. One that is sent as a time to live cannot be compared, so it is written again.
    fn renews(&self) -> bool {
        self.arguments.if_exists == Some(IfExists::Replace)
            && (self.arguments.ttl_ms.is_some() || self.arguments.expiry_field.is_some())
    }

    pub async fn import(
        &self,
        mut record: ImportRecord,
        content: Option<PlainContent>,
    ) -> Result<RecordOutcome, LineError> {
        let now = now_ms();
        let is_expired =
            |it: &RecordValue| matches!(it.expiry, RecordExpiry::AtMs(at) if at <= now);
        if record.values.iter().all(is_expired) {
            let deletes_key =
                self.renews() && self.delete_expired(&record, content.as_ref()).await?;
            return Ok(RecordOutcome::Expired { deletes_key });
        }
        record.values.retain(|value| !is_expired(value));
        if self.properties.edits() {
            for value in &mut record.values {
                let expiry = std::mem::replace(&mut value.expiry, RecordExpiry::Unspecified);
                if self.properties.ttl_ms() == 0
                    && matches!(expiry, RecordExpiry::AtMs(_) | RecordExpiry::AfterMs(_))
                {
                    return Err(LineError::Skip(anyhow::anyhow!(
                        "the record expires, but the bucket merges edits and has no time to live; give it one with `rejoin bucket set --ttl`"
                    )));
                }
            }
        }
        // Most keys are new, and a failed condition costs less than a get for each of them.
        let mut found = proto::GetResponse::default();
        let get = self.get_request(&record.key, content.is_some());
        if self.is_typed() || self.arguments.dry_run {
            found = self.get(&get).await?;
        }
        let mut races = 0;
        loop {
            let outcome = match &content {
                Some(content) => self.reconcile_content(&record, content, &found).await,
                None => self.reconcile(&record, &found).await,
            };
            match outcome.map(|it| self.rehearse(it, &record, content.as_ref())) {
                Err(status) if is_condition_failed(&status) && races < RACES_MAX => races += 1,
                Err(status) => return Err(status.into()),
                Ok(RecordOutcome::Kept) if self.arguments.if_exists != Some(IfExists::Keep) => {
                    let advice = if content.is_some_and(|it| it.replacement().is_none()) {
                        "keep it with --if-exists keep, or offer this one with `rejoin apply`"
                    } else if self.properties.edits() && record.values.len() > 1 {
                        "siblings cannot replace a document, so keep it with --if-exists keep, or delete it first"
                    } else {
                        "choose one with --if-exists"
                    };
                    return Err(LineError::Skip(anyhow::anyhow!(
                        "the key {} already has another value; {advice}",
                        escape(&record.key)
                    )));
                }
                Ok(outcome) => return Ok(outcome),
            }
            found = self.get(&get).await?;
        }
    }

    /// Removes what an earlier import stored without the record's expiry. Any other value may be in use, and stays.
    /// False if the key has no value.
    async fn delete_expired(
        &self,
        record: &ImportRecord,
        content: Option<&PlainContent>,
    ) -> Result<bool, LineError> {
        let found = self
            .get(&self.get_request(&record.key, content.is_some()))
            .await?;
        let earlier = self.rehearsed.borrow().earlier(record, content);
        let is_same = match (earlier, found.values.first(), content) {
            (Some(EarlierWrite::Deletion), _, _) | (None, None, _) => return Ok(false),
            (Some(earlier), _, _) => earlier != EarlierWrite::OtherValue,
            (None, Some(view), Some(content)) => content.is_shown_by(&view.value),
            (None, Some(_), None) => {
                live_siblings(&found).all(|it| it.value == record.values[0].bytes)
            }
        };
        if is_same && self.arguments.dry_run {
            self.rehearsed.borrow_mut().delete(&record.key);
            return Ok(true);
        }
        let request = proto::DeleteRequest {
            bucket: self.arguments.bucket.clone(),
            key: record.key.clone(),
            context: found.context,
            ..proto::DeleteRequest::default().with_options(self.arguments.write.options())
        };
        if is_same && self.write(&record.key, &request).await?.survivors == 0 {
            return Ok(true);
        }
        Err(LineError::Skip(anyhow::anyhow!(
            "the record has expired, but the key {} has another value, which stays",
            escape(&record.key)
        )))
    }

    /// In a dry run, corrects an outcome by what earlier lines would have written.
    fn rehearse(
        &self,
        outcome: RecordOutcome,
        record: &ImportRecord,
        content: Option<&PlainContent>,
    ) -> RecordOutcome {
        if !self.arguments.dry_run {
            return outcome;
        }
        let mut rehearsed = self.rehearsed.borrow_mut();
        let if_exists = self.arguments.if_exists;
        let replaces = if_exists == Some(IfExists::Replace);
        let expiry = record.values[0].expiry;
        let takes_any_expiry = expiry == RecordExpiry::Unspecified;
        let rewrites =
            self.renews() && (content.is_some() || matches!(expiry, RecordExpiry::AfterMs(_)));
        let stored = RecordOutcome::Stored {
            warnings: Vec::new(),
        };
        let outcome = match (rehearsed.earlier(record, content), outcome) {
            (None, outcome)
            | (Some(EarlierWrite::Deletion), outcome @ RecordOutcome::Stored { .. }) => outcome,
            (Some(EarlierWrite::Deletion), _) => stored,
            (Some(EarlierWrite::SameRecord), _) if !rewrites => RecordOutcome::Unchanged,
            (Some(EarlierWrite::SameValue), _) if !rewrites && takes_any_expiry => {
                RecordOutcome::Unchanged
            }
            (_, RecordOutcome::Unchanged) if replaces => stored,
            (_, outcome) if replaces => outcome,
            (_, merged) if if_exists.is_none() && self.is_typed() && content.is_none() => merged,
            _ => RecordOutcome::Kept,
        };
        if matches!(outcome, RecordOutcome::Stored { .. }) {
            rehearsed.insert(record, content);
        }
        outcome
    }

    /// Writes what `found` lacks of the record.
    async fn reconcile(
        &self,
        record: &ImportRecord,
        found: &proto::GetResponse,
    ) -> Result<RecordOutcome, Status> {
        let all = Vec::from_iter(&record.values);
        let renews = self.renews() && matches!(record.values[0].expiry, RecordExpiry::AfterMs(_));
        if !renews && missing(record, found.values.iter()).is_some_and(|missing| missing.is_empty())
        {
            return Ok(RecordOutcome::Unchanged);
        }
        let (values, condition) = if self.is_typed() {
            if self.arguments.if_exists.is_some() && !found.values.is_empty() {
                return Ok(RecordOutcome::Kept);
            }
            (all, proto::Condition::Unspecified)
        } else if self.properties.edits() {
            if found.values.is_empty() {
                (all, proto::Condition::IfAbsent)
            } else if has_documents(record, &found.values) {
                return Ok(RecordOutcome::Unchanged);
            } else if self.arguments.if_exists == Some(IfExists::Replace) && all.len() == 1 {
                (all, proto::Condition::IfContext)
            } else {
                // A further sibling would add all its fields again, with each repetition.
                return Ok(RecordOutcome::Kept);
            }
        } else if found.values.is_empty() && live_siblings(found).next().is_none() {
            (all, proto::Condition::IfAbsent)
        } else {
            match missing(record, live_siblings(found)).filter(|_| !renews) {
                Some(missing) if missing.is_empty() => return Ok(RecordOutcome::Unchanged),
                // An earlier import was interrupted between two siblings.
                Some(missing) => (missing, proto::Condition::Unspecified),
                None if self.arguments.if_exists == Some(IfExists::Replace) => {
                    (all, proto::Condition::IfContext)
                }
                None => return Ok(RecordOutcome::Kept),
            }
        };
        let mut warnings = Vec::new();
        let mut is_news = false;
        for (index, value) in values.into_iter().enumerate() {
            let mut request = self.put_request(&record.key, value);
            // The file and a typed key are concurrent, so the later expiry holds.
            if let (true, RecordExpiry::AtMs(at)) = (self.is_typed(), &value.expiry)
                && found
                    .values
                    .iter()
                    .any(|stored| stored.expires_at_ms.is_none_or(|stored| stored > *at))
            {
                (request.expires_at_ms, request.ttl_ms) = (None, None);
            }
            if index == 0 && condition != proto::Condition::Unspecified {
                request.set_condition(condition);
                if condition == proto::Condition::IfContext {
                    request.context = found.context.clone();
                }
            } else if !self.is_typed() {
                // Without a condition, only this keeps a retry from adding the sibling twice.
                request.request_id = automatic_ids::make();
            }
            if self.is_typed() && self.changes_nothing(&request, found).await {
                continue;
            }
            is_news = true;
            if self.arguments.dry_run {
                warnings.extend(self.preview(&request).await?.warnings);
                continue;
            }
            let written = if index > 0 && self.properties.edits() {
                let reply = self.write(&record.key, &addition(request)).await;
                reply.map(|reply| reply.warnings)
            } else {
                let reply = self.write(&record.key, &request).await;
                reply.map(|reply| reply.warnings)
            };
            warnings.extend(written.map_err(|status| after_siblings(status, index))?);
        }
        Ok(if is_news {
            RecordOutcome::Stored { warnings }
        } else {
            RecordOutcome::Superseded
        })
    }

    /// Whether merging a state gives what the key has. If the node cannot tell, the put is made, and reports any fault.
    async fn changes_nothing(&self, put: &proto::PutRequest, found: &proto::GetResponse) -> bool {
        let [stored] = &found.values[..] else {
            return false;
        };
        let put = proto::PutRequest {
            omit_value: false,
            ..put.clone()
        };
        let merged = self.pool.preview(&put).await.ok().and_then(|it| it.merged);
        merged.is_some_and(|it| {
            it.value == stored.value
                && it.expires_at_ms == stored.expires_at_ms
                && it.metadata == stored.metadata
        })
    }

    async fn preview(&self, put: &proto::PutRequest) -> Result<proto::PreviewResponse, Status> {
        retrying(CommandEffect::Reads, async || self.pool.preview(put).await).await
    }

    /// Applies the operation that takes the key from the view in `found` to the content.
    async fn reconcile_content(
        &self,
        record: &ImportRecord,
        content: &PlainContent,
        found: &proto::GetResponse,
    ) -> Result<RecordOutcome, Status> {
        let may_replace = self.arguments.if_exists == Some(IfExists::Replace);
        let has_expiry = |view: &proto::Value| match (record.values[0].expiry, view.expires_at_ms) {
            (RecordExpiry::Unspecified, _) => true,
            (RecordExpiry::Never, stored) => stored.is_none(),
            (RecordExpiry::AfterMs(_), stored) => stored.is_some(),
            (RecordExpiry::AtMs(at), stored) => {
                stored.is_some_and(|it| it.abs_diff(at) <= EXPIRY_SKEW_MS_MAX)
            }
        };
        let (operation, condition) = match found.values.first() {
            None => (content.creation(), proto::Condition::IfAbsent),
            Some(view)
                if content.is_shown_by(&view.value)
                    && !self.renews()
                    && (self.arguments.key_field.is_empty() || has_expiry(view)) =>
            {
                return Ok(RecordOutcome::Unchanged);
            }
            Some(_) => match content.replacement().filter(|_| may_replace) {
                Some(operation) => (operation, proto::Condition::IfContext),
                None => return Ok(RecordOutcome::Kept),
            },
        };
        if self.arguments.dry_run {
            return Ok(RecordOutcome::Stored {
                warnings: Vec::new(),
            });
        }
        let mut options = self.arguments.write.options();
        if let Some(majority) = self.majority() {
            options.quorum = proto::Quorum::Global.into();
            options.pw = Some(majority);
            options.w = Some(majority.max(options.w.unwrap_or(self.properties.w())));
        }
        let mut request = proto::ApplyRequest {
            bucket: self.arguments.bucket.clone(),
            key: record.key.clone(),
            operation: operation.into(),
            request_id: automatic_ids::make(),
            ttl_ms: self.put_request(&record.key, &record.values[0]).ttl_ms,
            omit_value: true,
            condition: condition.into(),
            ..proto::ApplyRequest::default().with_options(options)
        };
        if condition == proto::Condition::IfContext {
            request.context = found.context.clone();
        }
        let reply = self.write(&record.key, &request).await?;
        Ok(RecordOutcome::Stored {
            warnings: reply.warnings,
        })
    }

    /// The primaries that read and write a count, unless the user chose: two sides of a partition would both add it.
    pub fn majority(&self) -> Option<u32> {
        let write = &self.arguments.write;
        let is_chosen = write.pw.is_some() || write.quorum.is_some();
        (self.shape == Some(ViewShape::Count) && !is_chosen && !self.is_alone)
            .then(|| self.properties.n() / 2 + 1)
    }

    fn put_request(&self, key: &Bytes, value: &RecordValue) -> proto::PutRequest {
        let (expires_at_ms, ttl_ms) = match value.expiry {
            RecordExpiry::Unspecified => (None, None),
            RecordExpiry::Never => (None, Some(0)),
            RecordExpiry::AfterMs(ttl) => (None, Some(ttl)),
            // An operation takes only the time to live.
            RecordExpiry::AtMs(at) => {
                let left = at.saturating_sub(now_ms()).clamp(1, TTL_MS_MAX);
                (Some(at), Some(left))
            }
        };
        proto::PutRequest {
            bucket: self.arguments.bucket.clone(),
            key: key.clone(),
            value: value.bytes.clone(),
            content_type: value.content_type.clone(),
            metadata: value.metadata.clone(),
            expires_at_ms,
            ttl_ms,
            omit_value: true,
            // An import is no use of the key, so it must not prolong its life.
            keep_expiry: !self.properties.edits(),
            // An export may have a document that a partition has overfilled.
            force: self.properties.edits()
                && self.arguments.key_field.is_empty()
                && value.bytes.len() as u64
                    > self
                        .properties
                        .value_bytes_max
                        .unwrap_or(VALUE_BYTES_MAX as u64),
            ..proto::PutRequest::default().with_options(self.arguments.write.options())
        }
    }

    /// An unknown outcome is retried too: each write has a condition, a context or a request id, or is a state.
    async fn write<Q: UnaryRequest>(
        &self,
        key: &Bytes,
        request: &Q,
    ) -> Result<Q::Response, Status> {
        retrying(CommandEffect::Reads, async || {
            self.pool.call(key, request).await.inspect_err(|status| {
                if kind_of_status(status, CommandEffect::Writes) == FailureKind::UnknownOutcome {
                    self.has_unanswered_put.set(true);
                }
            })
        })
        .await
    }

    fn get_request(&self, key: &Bytes, wants_view: bool) -> proto::GetRequest {
        let mut request = proto::GetRequest {
            bucket: self.arguments.bucket.clone(),
            key: key.clone(),
            with_siblings: !wants_view,
            raw: !wants_view,
            quorum: quorum_choice(self.arguments.write.quorum).into(),
            ..proto::GetRequest::default()
        };
        if let Some(majority) = self.majority().filter(|_| wants_view) {
            request.quorum = proto::Quorum::Global.into();
            request.pr = Some(majority);
            request.r = Some(majority.max(self.properties.r()));
        }
        request
    }

    async fn get(&self, request: &proto::GetRequest) -> Result<proto::GetResponse, Status> {
        retrying(CommandEffect::Reads, async || {
            self.pool.call(&request.key, request).await
        })
        .await
    }
}

/// The save that adds every field of a further sibling to its document.
fn addition(put: proto::PutRequest) -> proto::ApplyRequest {
    let options = put.options();
    proto::ApplyRequest {
        bucket: put.bucket,
        key: put.key,
        operation: [br#"{"to":"#, &put.value[..], b"}"].concat().into(),
        request_id: put.request_id,
        ttl_ms: put.ttl_ms,
        omit_value: true,
        ..proto::ApplyRequest::default().with_options(options)
    }
}

/// The error of a sibling that comes after `stored` others of its record.
fn after_siblings(status: Status, stored: usize) -> Status {
    if stored == 0 {
        return status;
    }
    let siblings = count(stored as u64, "sibling");
    let message = format!(
        "stored {siblings}, but of the next one: {}",
        status.message()
    );
    Status::with_details(
        status.code(),
        message,
        Bytes::copy_from_slice(status.details()),
    )
}

/// The values of the record that are not stored; `None` if something is stored that the record does not have.
fn missing<'a, 'b>(
    record: &'a ImportRecord,
    stored: impl Iterator<Item = &'b proto::Value>,
) -> Option<Vec<&'a RecordValue>> {
    let mut missing = Vec::from_iter(&record.values);
    for stored in stored {
        match missing.iter().position(|value| value.matches(stored)) {
            Some(index) => {
                missing.swap_remove(index);
            }
            // A second copy of a value, as two imports at the same time can leave it.
            None if record.values.iter().any(|value| value.matches(stored)) => {}
            None => return None,
        }
    }
    Some(missing)
}

/// Whether a key shows exactly the record's documents. A bucket that merges edits does not keep their spelling.
fn has_documents(record: &ImportRecord, shown: &[proto::Value]) -> bool {
    let is_same = |value: &RecordValue, shown: &proto::Value| {
        document::is_same(&value.bytes, &shown.value)
            && value.metadata == shown.metadata
            && (value.content_type.is_empty() || value.content_type == shown.content_type)
    };
    record
        .values
        .iter()
        .all(|value| shown.iter().any(|shown| is_same(value, shown)))
        && shown
            .iter()
            .all(|shown| record.values.iter().any(|value| is_same(value, shown)))
}

/// The stored values before the bucket's policy has merged them.
fn live_siblings(found: &proto::GetResponse) -> impl Iterator<Item = &proto::Value> {
    let now = now_ms();
    // The node's clock decides about a value that it has returned.
    let is_live = move |value: &&proto::Value| {
        value.expires_at_ms.is_none_or(|at| at > now) || found.values.contains(value)
    };
    let siblings = found.siblings.iter().filter(|sibling| !sibling.tombstone);
    siblings
        .filter_map(|sibling| sibling.value.as_ref())
        .filter(is_live)
}

fn is_condition_failed(status: &Status) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| info.reason == "CONDITION_FAILED")
}
