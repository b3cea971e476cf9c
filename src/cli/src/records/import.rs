//! `rejoin import`: stores the lines of an export, or plain records.
//!
//! A record is compared with what its key holds, and only what is missing is written. The first value is written under a
//! condition, so that a concurrent writer is noticed. States of a data type are merged by the node, which is idempotent.
//!
//! Invariant: repeating an import adds nothing, and a stored value is replaced only with `--if-exists replace`.

use super::line::{ImportRecord, RecordExpiry, RecordValue};
use crate::apply::random_id;
use crate::arguments::Server;
use crate::arguments::bucket::quorum_choice;
use crate::arguments::data::{IfExists, ImportArgs};
use crate::bucket;
use crate::call_pool::{CallPool, POOLED_CALLS_MAX};
use crate::failure::{CommandEffect, FailureKind, kind_of_status};
use crate::lines::{LineError, LineJob};
use crate::progress::ProgressLine;
use crate::readable::count;
use crate::retry::retrying;
use bytes::Bytes;
use rejoin_client::retry::check_zones;
use rejoin_core::escape::{escape, one_line};
use rejoin_core::limits::{CLOCK_SKEW_MS_MAX, TTL_MS_MAX};
use rejoin_security::rfc3339::now_ms;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage as _;
use serde::Serialize;
use std::cell::Cell;
use std::fmt::{self, Display, Formatter};
use tonic::Status;
use tonic_types::StatusExt as _;

/// How often a record is compared again while another client keeps writing its key.
const RACES_MAX: usize = 3;

pub async fn run(import: ImportArgs, server: &Server) -> anyhow::Result<()> {
    let format = server.format();
    let pool = CallPool::open(server, import.write.trace).await?;
    let properties = bucket::fetch_properties(&import.bucket, pool.first()).await?;
    anyhow::ensure!(
        properties.r#type.is_empty() || import.if_exists != Some(IfExists::Replace),
        "--if-exists replace needs a bucket without a type, because states are always merged; import into an empty bucket instead"
    );
    let importer = Importer {
        pool: &pool,
        arguments: &import,
        properties,
        has_unanswered_put: Cell::new(false),
    };
    let mut job = LineJob::open(&import.file, format)?.with_window_max(POOLED_CALLS_MAX);
    let mut summary = ImportView {
        bucket: import.bucket.clone(),
        ..ImportView::default()
    };
    let mut progress = ProgressLine::new(format);
    let add = |line: u64, outcome: RecordOutcome| {
        match outcome {
            RecordOutcome::Stored { warnings } => {
                summary.imported += 1;
                for warning in &warnings {
                    errln!("line {line}: warning: {}", one_line(warning));
                }
            }
            RecordOutcome::Unchanged => summary.unchanged += 1,
            RecordOutcome::Kept => summary.kept += 1,
            RecordOutcome::Expired => summary.expired += 1,
        }
        progress.show(&format!("line {line}: {summary}"));
    };
    let store = async |record: ImportRecord| importer.import(record).await;
    job.run(|line| importer.parse(line), store, add).await;
    drop(progress);
    summary.skipped = job.skipped();
    format.print(&summary);
    if importer.has_unanswered_put.get() && import.if_exists == Some(IfExists::Replace) {
        errln!(
            "warning: some puts got no answer and were sent again, so a key that is on several lines may have kept an earlier value as a sibling; repeat the import to replace it"
        );
    }
    job.finish("it is safe to repeat the import").await
}

struct Importer<'a> {
    pool: &'a CallPool,
    arguments: &'a ImportArgs,
    properties: proto::Properties,
    /// Such a put can still take effect after a later line has replaced its value.
    has_unanswered_put: Cell<bool>,
}

enum RecordOutcome {
    Stored {
        warnings: Vec<String>,
    },
    /// The key already has this content.
    Unchanged,
    /// The key has other content, which stays.
    Kept,
    Expired,
}

impl Importer<'_> {
    fn parse(&self, line: &str) -> Result<(Bytes, ImportRecord), String> {
        let record = match &self.arguments.key_field {
            Some(field) => ImportRecord::parse_plain(line, field)?,
            None => ImportRecord::parse(line)?,
        };
        self.check(&record)?;
        Ok((record.key.clone(), record))
    }

    /// Refuses a record that the bucket would store, but not return as it is.
    fn check(&self, record: &ImportRecord) -> Result<(), String> {
        let data_type = &self.properties.r#type;
        if let Some(exported) = record.data_type.as_ref().filter(|it| *it != data_type) {
            return Err(format!(
                "the record has the type {exported}; import it into a bucket that was created with --type {exported}"
            ));
        }
        if !self.is_typed() && record.values.iter().any(|value| value.is_state) {
            return Err("the record has a state, but the bucket has no type".to_owned());
        }
        if record.values.len() > 1 && self.properties.policy() == proto::Policy::LastWriteWins {
            return Err(
                "the record has siblings, of which a last-write-wins bucket would keep only one"
                    .to_owned(),
            );
        }
        let latest = now_ms() + TTL_MS_MAX + CLOCK_SKEW_MS_MAX;
        let is_too_late =
            |it: &RecordValue| matches!(it.expiry, RecordExpiry::AtMs(at) if at > latest);
        if record.values.iter().any(is_too_late) {
            return Err(
                "\"expires_at_ms\" is more than ten years ahead; use null for no expiry".to_owned(),
            );
        }
        Ok(())
    }

    fn is_typed(&self) -> bool {
        !self.properties.r#type.is_empty()
    }

    async fn import(&self, mut record: ImportRecord) -> Result<RecordOutcome, LineError> {
        let now = now_ms();
        let is_expired =
            |it: &RecordValue| matches!(it.expiry, RecordExpiry::AtMs(at) if at <= now);
        record.values.retain(|value| !is_expired(value));
        if record.values.is_empty() {
            return Ok(RecordOutcome::Expired);
        }
        // Most keys are new, and a failed condition costs less than a get for each of them.
        let mut found = proto::GetResponse::default();
        if self.is_typed() {
            found = self.get(&record.key).await?;
        }
        let mut races = 0;
        loop {
            match self.reconcile(&record, &found).await {
                Err(status) if is_condition_failed(&status) && races < RACES_MAX => races += 1,
                Err(status) => return Err(status.into()),
                Ok(RecordOutcome::Kept) if self.arguments.if_exists != Some(IfExists::Keep) => {
                    return Err(LineError::Skip(anyhow::anyhow!(
                        "the key {} already has another value; choose one with --if-exists",
                        escape(&record.key)
                    )));
                }
                Ok(outcome) => return Ok(outcome),
            }
            found = self.get(&record.key).await?;
        }
    }

    /// Writes what `found` lacks of the record.
    async fn reconcile(
        &self,
        record: &ImportRecord,
        found: &proto::GetResponse,
    ) -> Result<RecordOutcome, Status> {
        let all = Vec::from_iter(&record.values);
        if missing(record, found.values.iter()).is_some_and(|missing| missing.is_empty()) {
            return Ok(RecordOutcome::Unchanged);
        }
        let (values, condition) = if self.is_typed() {
            if self.arguments.if_exists.is_some() && !found.values.is_empty() {
                return Ok(RecordOutcome::Kept);
            }
            (all, proto::Condition::Unspecified)
        } else if found.values.is_empty() && live_siblings(found).next().is_none() {
            (all, proto::Condition::IfAbsent)
        } else {
            match missing(record, live_siblings(found)) {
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
                request.request_id = random_id();
            }
            warnings.extend(self.put(request).await?.warnings);
        }
        Ok(RecordOutcome::Stored { warnings })
    }

    fn put_request(&self, key: &Bytes, value: &RecordValue) -> proto::PutRequest {
        let (expires_at_ms, ttl_ms) = match value.expiry {
            RecordExpiry::Unspecified => (None, None),
            RecordExpiry::Never => (None, Some(0)),
            RecordExpiry::AfterMs(ttl) => (None, Some(ttl)),
            // Nodes before 0.2.0 know only the time to live.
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
            ..proto::PutRequest::default().with_options(self.arguments.write.options())
        }
    }

    /// An unknown outcome is retried too: each put has a condition or a request id, or is a state.
    async fn put(&self, request: proto::PutRequest) -> Result<proto::PutResponse, Status> {
        let reply = retrying(CommandEffect::Reads, async || {
            self.pool.call(&request).await.inspect_err(|status| {
                if kind_of_status(status, CommandEffect::Writes) == FailureKind::UnknownOutcome {
                    self.has_unanswered_put.set(true);
                }
            })
        })
        .await?;
        check_zones(request.write_zones, &reply.zones, &reply.coordinator)
            .map_err(|error| Status::unknown(error.to_string()))?;
        Ok(reply)
    }

    async fn get(&self, key: &Bytes) -> Result<proto::GetResponse, Status> {
        let request = proto::GetRequest {
            bucket: self.arguments.bucket.clone(),
            key: key.clone(),
            with_siblings: true,
            raw: true,
            quorum: quorum_choice(self.arguments.write.quorum).into(),
            ..proto::GetRequest::default()
        };
        retrying(CommandEffect::Reads, async || {
            self.pool.call(&request).await
        })
        .await
    }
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

/// Every line that is not blank is in exactly one of the counts.
#[derive(Default, Serialize)]
struct ImportView {
    bucket: String,
    imported: u64,
    unchanged: u64,
    kept: u64,
    expired: u64,
    skipped: u64,
}

impl Display for ImportView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let records = count(self.imported, "record");
        write!(f, "imported {records} into {}", self.bucket)?;
        let others = [
            (self.unchanged, "already there"),
            (self.kept, "with another value that was kept"),
            (self.expired, "expired"),
            (self.skipped, "skipped"),
        ];
        for (number, what) in others.into_iter().filter(|(number, _)| *number > 0) {
            write!(f, ", {number} {what}")?;
        }
        Ok(())
    }
}
