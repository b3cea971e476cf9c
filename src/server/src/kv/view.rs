//! Replaces the state of a key in a typed bucket by its view, for gets and scans, or by the answer to a query.
//!
//! Views are made here, after the read, so the core and the peers only ever see states.
//!
//! Invariant: a reader gets a view or an error, never a state that is labelled as a view.

use crate::admission::permission::Permission;
use crate::node::Node;
use crate::plugins::host::PluginHost;
use crate::plugins::upgrades;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Properties};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Resolved;
use rejoin_core::limits::resolving::QUERY_BYTES_MAX;
use rejoin_core::limits::scans::GUEST_RETRY_PAUSE_MS;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, Question, Sender, canonical};
use rejoin_core::reconcile::update::TypeRefusal;
use rejoin_core::reconcile::verdict::merged_version;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

pub const RETRY_PAUSE: Duration = Duration::from_millis(GUEST_RETRY_PAUSE_MS);

/// Makes the views of one bucket.
pub struct Viewer {
    binding: Binding,
    stored_name: BucketName,
    properties: Properties,
    query: Option<Bytes>,
    /// Of the query.
    sender: Option<Sender>,
}

impl Viewer {
    /// None unless the bucket has a type.
    pub fn new(node: &Node, bucket: &BucketName) -> Option<Self> {
        let snapshot = node.membership.peek();
        Self::of(&snapshot, bucket, snapshot.catalog.bucket(bucket)?)
    }

    /// The same for properties that the bucket need not have.
    pub fn of(snapshot: &Snapshot, bucket: &BucketName, properties: &Properties) -> Option<Self> {
        properties.data_type()?;
        let properties = snapshot.catalog.restricted(properties);
        let mut binding = properties.policy.resolver()?.clone();
        snapshot.scale(&mut binding);
        Some(Self {
            binding,
            stored_name: properties.stored_name(bucket),
            properties,
            query: None,
            sender: None,
        })
    }

    /// Shows the answer to this query instead of the view.
    #[allow(clippy::result_large_err)] // Its caller returns it as it is.
    pub fn for_query(
        node: &Node,
        bucket: &BucketName,
        query: Bytes,
        permission: &Permission,
    ) -> Result<Self, Status> {
        let Some(viewer) = Self::new(node, bucket) else {
            let error = format!(
                "the bucket {bucket} has no type; a query needs a bucket that was created with a type"
            );
            return Err(status::new(
                Code::FailedPrecondition,
                Reason::BucketNotTyped,
                Some(Outcome::NotStored),
                error,
            ));
        };
        Ok(Self {
            sender: Some(Sender {
                name: permission.sender_name(),
                input_bytes: query.len(),
            }),
            query: Some(query),
            ..viewer
        })
    }

    /// Replaces the values that a read found, if any, by one view. Returns the fuel that it took.
    pub async fn show(
        &self,
        host: &PluginHost,
        key: &Key,
        values: &mut Vec<Version>,
        resolved: &mut Resolved,
        timeout_ms: u64,
    ) -> Result<u64, Status> {
        let states = canonical(
            values
                .iter()
                .filter(|value| !value.is_tombstone())
                .cloned()
                .collect(),
        );
        let Some(first) = states.first().and_then(Version::bytes) else {
            return Ok(0);
        };
        // A pause stops merges, and a quarantine all calls.
        let needs_merge = states.len() > 1;
        if let Some(why) = self
            .properties
            .paused()
            .filter(|_| needs_merge || self.properties.activation.is_quarantined)
        {
            return Err(failed(key, Code::FailedPrecondition, &why));
        }
        let begun = Instant::now();
        let ask = async |ask| {
            let question = Question {
                key: key.clone().within(self.stored_name.clone()),
                binding: self.binding.clone(),
                ask,
            };
            let left_ms = timeout_ms.saturating_sub(begun.elapsed().as_millis() as u64);
            host.ask(self.sender.clone(), question, left_ms).await
        };
        // The read leaves siblings if the resolver is over its budget, or if together they exceed the limit of a value.
        let mut answer = if needs_merge {
            let siblings = states.clone();
            let operations = Vec::new();
            ask(Ask::Apply {
                siblings,
                operations,
            })
            .await
        } else {
            ask(self.about(first.clone())).await
        };
        let mut used = answer.fuel().unwrap_or(0);
        if let Answer::Applied {
            state: Some(state),
            fuel,
            ..
        } = &answer
        {
            let by = Some(self.binding.digest);
            *resolved = Resolved::Merged { by, fuel: *fuel };
            if self.query.is_some() {
                answer = ask(self.about(state.clone())).await;
                used += answer.fuel().unwrap_or(0);
            }
        }
        let view = match answer {
            Answer::Viewed { view: Ok(view), .. }
            | Answer::Applied {
                view: Some(view), ..
            } => view,
            Answer::Viewed {
                view: Err(refusal), ..
            } => return Err(self.of_refusal(key, &refusal)),
            Answer::Failed(failure) => return Err(of_failure(key, &failure)),
            _ => {
                return Err(status::internal(
                    "a data type failed to produce a view".to_owned(),
                ));
            }
        };
        let shown = Version {
            merged_by: if needs_merge {
                Some(self.binding.digest)
            } else {
                states[0].merged_by
            },
            content_type: view.content_type,
            ..merged_version(view.value, &states)
        };
        *values = vec![shown];
        Ok(used)
    }

    fn about(&self, state: Bytes) -> Ask {
        match self.query.clone() {
            Some(query) => Ask::Query { state, query },
            None => Ask::View(state),
        }
    }

    fn of_refusal(&self, key: &Key, refusal: &TypeRefusal) -> Status {
        if self.query.is_none() {
            let why = format!("the type refuses the stored state ({refusal})");
            return failed(key, Code::FailedPrecondition, &why);
        }
        let mut error = format!("the type refused the query: {refusal}");
        if upgrades::available(&self.properties)
            .iter()
            .any(|upgrade| !upgrade.is_validator)
        {
            error += "; `rejoin plugin upgrade` activates a newer version of this type";
        }
        status::invalid(Reason::QueryRefused, error)
    }
}

/// Refuses a query that no type could answer.
#[allow(clippy::result_large_err)] // Its caller returns it as it is.
pub fn check_query(query: Option<&[u8]>, is_raw: bool) -> Result<(), Status> {
    let error = match query.map(<[u8]>::len) {
        Some(_) if is_raw => "a get has either a query or `raw`; leave one out".to_owned(),
        Some(bytes) if bytes > QUERY_BYTES_MAX => {
            format!("the query has {bytes} bytes, and the limit is {QUERY_BYTES_MAX}; split it")
        }
        _ => return Ok(()),
    };
    Err(status::invalid(Reason::QueryRefused, error))
}

pub(super) fn of_failure(key: &Key, failure: &GuestFailure) -> Status {
    let code = if failure.is_deterministic() {
        Code::FailedPrecondition
    } else {
        Code::Unavailable
    };
    failed(key, code, &failure.to_string())
}

pub(super) fn failed(key: &Key, code: Code, why: &str) -> Status {
    let error =
        format!("the view of {key} could not be made: {why}; a raw get returns its stored state");
    status::new(code, Reason::ViewFailed, Some(Outcome::NotStored), error)
}
