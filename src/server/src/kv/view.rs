//! Replaces the state of a key in a typed bucket by its view, for gets and scans.
//!
//! Views are made here, after the read, so the core and the peers only ever see states.
//!
//! Invariant: a reader gets a view or an error, never a state that is labelled as a view.

use crate::node::Node;
use crate::plugins::host::PluginHost;
use crate::reason::{Outcome, Reason};
use crate::status;
use rejoin_core::bucket::{Binding, Properties};
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Resolved;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::verdict::merged_version;
use tonic::{Code, Status};

/// Makes the views of one bucket.
pub struct Viewer {
    binding: Binding,
    stored_name: BucketName,
    properties: Properties,
}

impl Viewer {
    /// None unless the bucket has a type.
    pub fn new(node: &Node, bucket: &BucketName) -> Option<Self> {
        let snapshot = node.membership.peek();
        let properties = snapshot.catalog.bucket(bucket)?;
        properties.data_type.as_ref()?;
        let properties = snapshot.catalog.restricted(properties);
        let mut binding = properties.policy.resolver()?.clone();
        snapshot.scale(&mut binding);
        Some(Self {
            binding,
            stored_name: properties.stored_name(bucket),
            properties,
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
        // The read leaves siblings if the resolver is over its budget, or if together they exceed the limit of a value.
        let ask = if needs_merge {
            Ask::Apply {
                siblings: states.clone(),
                operations: Vec::new(),
            }
        } else {
            Ask::View(first.clone())
        };
        let question = Question {
            key: key.clone().within(self.stored_name.clone()),
            binding: self.binding.clone(),
            ask,
        };
        let answer = host.guests.ask(question, timeout_ms).await;
        let used = answer.fuel().unwrap_or(0);
        let view = match answer {
            Answer::Viewed { view: Ok(view), .. } => view,
            Answer::Applied {
                view: Some(view),
                fuel,
                ..
            } => {
                let by = Some(self.binding.digest);
                *resolved = Resolved::Merged { by, fuel };
                view
            }
            Answer::Viewed {
                view: Err(refusal), ..
            } => {
                let why = format!("the type refuses the stored state ({refusal})");
                return Err(failed(key, Code::FailedPrecondition, &why));
            }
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
}

fn of_failure(key: &Key, failure: &GuestFailure) -> Status {
    let code = if failure.is_deterministic() {
        Code::FailedPrecondition
    } else {
        Code::Unavailable
    };
    failed(key, code, &failure.to_string())
}

fn failed(key: &Key, code: Code, why: &str) -> Status {
    let error =
        format!("the view of {key} could not be made: {why}; a raw get returns its stored state");
    status::new(code, Reason::ViewFailed, Some(Outcome::NotStored), error)
}
