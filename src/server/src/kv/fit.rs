//! Warns at the put of a value that the bucket's script cannot merge, which would otherwise show only at the first conflict.
//! Refuses a value with an item that has a blank id.
//!
//! Invariant: the script's check changes nothing, and a put whose check fails or is late only goes without its warning.

use crate::admission::deadline::Deadline;
use crate::plugins::host::PluginHost;
use crate::reason::Reason;
use crate::status;
use rejoin_core::coordinator::request::{PutRequest, Resolved};
use rejoin_core::limits::{FIT_CHECK_BYTES_MAX, FIT_CHECK_MS, GUEST_DEADLINE_PARTS};
use rejoin_core::metadata::incident::IncidentScope;
use rejoin_core::reconcile::answer::{Answer, Judgement, shown};
use rejoin_core::reconcile::question::{Ask, Question};
use std::time::{Duration, Instant};
use tonic::Status;

/// The question whether the value of one put fits the bucket's script.
pub struct FitCheck(Box<Question>);

impl FitCheck {
    /// `None` unless a script resolves the bucket, may be called, and may have a warning. A typed bucket refuses a state that
    /// does not fit.
    pub fn new(host: &PluginHost, request: &PutRequest) -> Option<Self> {
        let snapshot = host.node.membership.peek();
        let catalog = &snapshot.catalog;
        let bucket = catalog.bucket(request.key.bucket())?;
        let resolver = bucket.policy.resolver()?;
        let value = request.version.bytes()?;
        if bucket.has_one_state()
            || bucket.activation.is_paused
            || !host.plugins.library().may_misfit(resolver.digest, value)
            || catalog
                .incident(resolver.digest, IncidentScope::Quarantine)
                .is_some()
        {
            return None;
        }
        let mut binding = resolver.clone();
        binding.scaling = catalog.scaling_of(resolver);
        Some(Self(Box::new(Question {
            key: request.key.clone(),
            binding,
            ask: Ask::Fit(value.clone()),
        })))
    }

    /// Comes before the put. A bucket that merges edits makes the same check in each save.
    pub fn check_ids(&self, host: &PluginHost) -> Result<(), Status> {
        let Ask::Fit(value) = &self.0.ask else {
            return Ok(());
        };
        let checked = host
            .plugins
            .library()
            .check_ids(self.0.binding.digest, value);
        checked.map_err(|error| status::invalid(Reason::InvalidState, error))
    }

    /// The warning for a put that ended as `resolved`. A value that has just been merged needs no check.
    pub async fn warning(
        self,
        host: &PluginHost,
        resolved: &Resolved,
        deadline: Deadline,
    ) -> Option<String> {
        if matches!(resolved, Resolved::Merged { .. }) || self.0.input_bytes() > FIT_CHECK_BYTES_MAX
        {
            return None;
        }
        let wait_ms = FIT_CHECK_MS.min(deadline.left_ms() / GUEST_DEADLINE_PARTS);
        let end = Instant::now() + Duration::from_millis(wait_ms);
        // Boxed, so that other puts have no room for it in their futures.
        let answer = Box::pin(host.guests.workers().ask_optional(*self.0, end)).await?;
        let Answer::Judged {
            judgement: Judgement::Refused { message, .. },
            ..
        } = answer
        else {
            return None;
        };
        let problem = shown(&message).replacen("a sibling", "the value", 1);
        Some(format!(
            "a conflict with this value will not be merged: {problem}. If the value is right, extend the script's rules, `examples` or `shape`, or export `upgrade`; then push and activate it"
        ))
    }
}
