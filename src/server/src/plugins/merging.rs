//! Decides whether a bucket merges on put, from what its operator wants and what the law check finds.
//!
//! Invariant: merge on put is turned on only for a binding that passes, and never against the operator's recorded choice. A new binding
//! that breaks a law which its resolver claims needs an override.

use super::binding::BindingChecks;
use super::shipped::ShippedPlugin;
use crate::reason::Reason;
use crate::status;
use rejoin_core::bucket::{MergeOff, Properties};
use rejoin_core::metadata::grade::Action;
use rejoin_core::names::BucketName;
use rejoin_sandbox::upload_error::UploadError;
use tonic::Status;

/// What an edit asks of merge on put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeRequest {
    /// A binding that fails the law check is refused.
    On,
    Off(MergeOff),
    /// On if the binding passes. One that cannot be checked is refused.
    IfLawful,
    /// The same, but nothing is refused: without a verdict the setting stays.
    Recheck,
}

impl From<Option<bool>> for MergeRequest {
    fn from(merge_on_put: Option<bool>) -> Self {
        match merge_on_put {
            Some(true) => Self::On,
            Some(false) => Self::Off(MergeOff::Chosen),
            None => Self::IfLawful,
        }
    }
}

/// What the law check says about a binding that was not refused.
#[derive(Debug)]
pub enum LawVerdict {
    NotChecked,
    Passed,
    Failed(String),
    Unfinished(String),
}

impl BindingChecks<'_> {
    /// The request of an edit that binds a plugin, and does not mention merge on put.
    pub fn inherited_request(&self, before: &Properties) -> MergeRequest {
        if before.policy.resolver().is_none()
            || before.is_typed()
            || (before.merge_on_put && self.allows_unlawful)
        {
            MergeRequest::IfLawful
        } else if before.merge_on_put {
            MergeRequest::On
        } else if self.catalog().withholds_merging(before) {
            MergeRequest::Recheck
        } else {
            MergeRequest::Off(MergeOff::Chosen)
        }
    }

    /// Sets merge on put, and records why if it is off.
    pub async fn check_laws(
        &self,
        bucket: &BucketName,
        request: MergeRequest,
        properties: &mut Properties,
    ) -> Result<LawVerdict, Status> {
        properties.merge_off = None;
        if properties.merges_edits() {
            if request == MergeRequest::On {
                let error = "a bucket that merges edits applies its rule at each get, so it has no `merge_on_put`; leave that out";
                return Err(status::invalid(Reason::BadProperties, error));
            }
            // Any function converges there. This also keeps the law monitor away from it.
            properties.merge_on_put = false;
            return Ok(LawVerdict::NotChecked);
        }
        if properties.is_typed() {
            let is_turned_off = matches!(request, MergeRequest::Off(_));
            self.check_type_laws(bucket, is_turned_off, properties)
                .await?;
            return Ok(LawVerdict::Passed);
        }
        if properties.policy.resolver().is_none() {
            return Ok(LawVerdict::NotChecked);
        }
        if let MergeRequest::Off(cause) = request {
            properties.merge_on_put = false;
            properties.merge_off = Some(cause);
            if self.must_keep_claims(bucket, properties)
                && self.may_break_claims(bucket, properties)
            {
                self.verdict(bucket, MergeRequest::Recheck, properties)
                    .await?;
            }
            return Ok(LawVerdict::NotChecked);
        }
        let verdict = self.verdict(bucket, request, properties).await?;
        match &verdict {
            LawVerdict::Failed(finding) if request == MergeRequest::On => {
                return Err(status::unlawful(finding));
            }
            LawVerdict::Failed(_) => properties.merge_on_put = false,
            LawVerdict::Passed => properties.merge_on_put = true,
            LawVerdict::NotChecked | LawVerdict::Unfinished(_) => {}
        }
        properties.merge_off = (!properties.merge_on_put).then_some(MergeOff::Withheld);
        Ok(verdict)
    }

    /// Whether the request makes a new binding, and has no override.
    fn must_keep_claims(&self, bucket: &BucketName, wanted: &Properties) -> bool {
        let catalog = self.catalog();
        let bound = catalog
            .bucket(bucket)
            .and_then(|known| known.policy.resolver());
        let is_bound = bound
            .zip(wanted.policy.resolver())
            .is_some_and(|(bound, wanted)| {
                bound.digest == wanted.digest && bound.params == wanted.params
            });
        !(is_bound || self.is_restored || self.allows_unlawful)
    }

    /// False where a check could only repeat one that the resolver has passed.
    fn may_break_claims(&self, bucket: &BucketName, wanted: &Properties) -> bool {
        let catalog = self.catalog();
        wanted.policy.resolver().is_some_and(|resolver| {
            let is_as_uploaded = resolver.params.is_empty() && catalog.bucket(bucket).is_none();
            let has_passed = is_as_uploaded && catalog.upload_finding(resolver).is_none();
            !has_passed && ShippedPlugin::by_any_version(resolver.digest).is_none()
        })
    }

    async fn verdict(
        &self,
        bucket: &BucketName,
        request: MergeRequest,
        properties: &Properties,
    ) -> Result<LawVerdict, Status> {
        let catalog = self.catalog();
        let resolver = properties.policy.resolver();
        if request == MergeRequest::On
            && let Some((_, incident)) = resolver.and_then(|resolver| catalog.incident_of(resolver))
        {
            return Ok(LawVerdict::Failed(incident.finding.clone()));
        }
        let error = match self.check_resolver(bucket, properties).await {
            Ok(None) => return Ok(LawVerdict::NotChecked),
            Ok(Some(report)) => {
                if self.must_keep_claims(bucket, properties)
                    && let Some(plugin) = self.loaded(report.digest)
                    && let Some(counterexample) = report.disproof(plugin.description.laws)
                {
                    return Err(status::disproved(&counterexample.to_string()));
                }
                return Ok(match report.grade() {
                    Some(grade) if grade.allows(Action::MergeOnPut) => LawVerdict::Passed,
                    _ => LawVerdict::Failed(report.finding().unwrap_or_default()),
                });
            }
            Err(error) => error,
        };
        let is_recheck = request == MergeRequest::Recheck;
        let is_unchecked = matches!(error, UploadError::LawsUnchecked { .. });
        // A restored plugin that today's check refuses can still show its merges.
        let is_ungraded = resolver
            .and_then(|resolver| catalog.plugin(resolver.digest))
            .is_some_and(|facts| facts.graded.is_none());
        if !is_unchecked && !error.is_hosts_fault() && (is_recheck || is_ungraded) {
            Ok(LawVerdict::Failed(error.to_string()))
        } else if is_recheck {
            Ok(LawVerdict::Unfinished(error.to_string()))
        } else if is_unchecked {
            Err(status::unchecked(&error))
        } else {
            Err(status::of_upload(error))
        }
    }
}
