//! Shows a validator of the level `views` what a read has merged, before the reader gets it.
//!
//! Such a validator has judged each write alone, so two values that it has accepted can merge into one that it refuses. The same
//! holds for a former `writes` validator, whose puts may leave siblings. Gets, scans and feeds all pass through here.
//!
//! Invariant: a reader gets a merge only if the validator has accepted it, or if it holds history that the validator refuses anyway
//! and has no siblings to show instead (invariant 10).

use super::view::{failed, of_failure};
use crate::node::Node;
use crate::plugins::host::PluginHost;
use crate::status;
use rejoin_core::bucket::{Binding, Properties, ValidatorLevel, ValidatorMode};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::request::Resolved;
use rejoin_core::coordinator::shown::unmerged;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement, shown};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::verdict::merged_version;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// Checks the merges of one bucket.
pub struct MergeReview {
    validator: Binding,
    stored_name: BucketName,
    properties: Properties,
}

/// What a check has taken, and whether another attempt may end differently.
#[derive(Default)]
pub struct ReviewedMerge {
    pub fuel: u64,
    /// Why the siblings are shown, if the cause lies with this node.
    pub passing_failure: Option<String>,
}

/// The calls about one key.
struct Calls<'a> {
    check: &'a MergeReview,
    host: &'a PluginHost,
    key: &'a Key,
    until: Instant,
    fuel: u64,
}

impl MergeReview {
    /// None unless the bucket has such a validator, and enforces it. A raw read gets the state of a typed key as it is.
    pub fn new(node: &Node, bucket: &BucketName, is_raw: bool) -> Option<Self> {
        let snapshot = node.membership.peek();
        Self::of(&snapshot, bucket, snapshot.catalog.bucket(bucket)?, is_raw)
    }

    /// The same for properties that the bucket need not have.
    pub fn of(
        snapshot: &Snapshot,
        bucket: &BucketName,
        properties: &Properties,
        is_raw: bool,
    ) -> Option<Self> {
        properties.validator.as_ref()?;
        let level = snapshot.catalog.validator_level(properties);
        if properties.validator_mode == ValidatorMode::Warn
            || (level.sees_writes() && level != ValidatorLevel::Writes)
            || (is_raw && properties.is_typed())
        {
            return None;
        }
        let mut properties = snapshot.catalog.restricted(properties);
        snapshot.apply_plugin_facts(&mut properties);
        if level.sees_writes() && !properties.has_unguarded_siblings() {
            return None;
        }
        Some(Self {
            validator: properties.validator.clone()?,
            stored_name: properties.stored_name(bucket),
            properties,
        })
    }

    /// Replaces `values` by the siblings in `object`, unless the validator accepts them. Fails where there are none to show.
    pub async fn apply(
        &self,
        host: &PluginHost,
        key: &Key,
        object: &Object,
        (values, resolved): (&mut Vec<Version>, &mut Resolved),
        timeout_ms: u64,
    ) -> Result<ReviewedMerge, Status> {
        let is_new = |value: &Version| object.values().all(|held| held.content != value.content);
        let mut calls = Calls {
            check: self,
            host,
            key,
            until: Instant::now() + Duration::from_millis(timeout_ms),
            fuel: 0,
        };
        let siblings = || unmerged(object, &self.properties, host.node.clock.now().wall_ms);
        let mut passing_failure = None;
        if object.versions().nth(1).is_none() {
            // One version was judged when it was written.
        } else if self.properties.is_typed() {
            // The view of several states is a merge too, unless a pause prevents it.
            let is_merged = values.len() > 1 || values.iter().any(is_new);
            if is_merged && self.properties.paused().is_none() {
                calls.check_states(values, siblings()).await?;
            }
        } else {
            let merges = Vec::from_iter(values.iter().filter(|value| is_new(value)).cloned());
            if let Some((reason, is_passing)) = calls.first_objection(merges).await {
                // A document from before a delete would bring back what that has removed (invariant 9).
                if self.properties.merges_edits()
                    && object.versions().any(|(_, version)| version.is_tombstone())
                {
                    return Err(unreadable(key, &reason, is_passing));
                }
                passing_failure = is_passing.then(|| reason.clone());
                *values = siblings();
                *resolved = Resolved::Siblings { reason };
            }
        }
        Ok(ReviewedMerge {
            fuel: calls.fuel,
            passing_failure,
        })
    }
}

impl Calls<'_> {
    /// Why one of these values may not be shown, and whether the cause lies with this node.
    async fn first_objection(&mut self, values: Vec<Version>) -> Option<(String, bool)> {
        for value in values {
            let (why, is_passing) =
                match self.ask(&self.check.validator, Ask::Validate(value)).await {
                    Answer::Judged { judgement, .. } => match judgement {
                        Judgement::Accepted => continue,
                        Judgement::Refused { code, message } => (
                            format!(
                                "refuses the merged value: {}: {}",
                                shown(&code),
                                shown(&message)
                            ),
                            false,
                        ),
                    },
                    Answer::Failed(failure) => (
                        format!("did not judge the merged value: {failure}"),
                        !failure.is_deterministic(),
                    ),
                    _ => ("did not judge the merged value".to_owned(), false),
                };
            return Some((format!("the bucket's validator {why}"), is_passing));
        }
        None
    }

    /// A reader of a typed key gets one view or an error, never siblings.
    async fn check_states(
        &mut self,
        states: &[Version],
        siblings: Vec<Version>,
    ) -> Result<(), Status> {
        let merged = self.as_judged(canonical(states.to_vec())).await?;
        let Some((reason, is_passing)) = self.first_objection(vec![merged]).await else {
            return Ok(());
        };
        for sibling in siblings.into_iter().filter(|_| !is_passing) {
            let sibling = self.as_judged(vec![sibling]).await?;
            if let Some((_, false)) = self.first_objection(vec![sibling]).await {
                return Ok(()); // It is older than the rule.
            }
        }
        Err(unreadable(self.key, &reason, is_passing))
    }

    /// What the validator reads of these states together.
    async fn as_judged(&mut self, states: Vec<Version>) -> Result<Version, Status> {
        let properties = &self.check.properties;
        let no_view = || status::internal("a data type failed to produce a view".to_owned());
        let ask = Ask::Apply {
            siblings: states.clone(),
            operations: Vec::new(),
        };
        match self
            .ask(properties.policy.resolver().ok_or_else(no_view)?, ask)
            .await
        {
            Answer::Applied {
                view: Some(view), ..
            } if properties.sees_views() => Ok(Version {
                content_type: view.content_type,
                ..merged_version(view.value, &states)
            }),
            Answer::Applied {
                state: Some(state), ..
            } => Ok(merged_version(state, &states)),
            Answer::Failed(failure) => Err(of_failure(self.key, &failure)),
            _ => Err(no_view()),
        }
    }

    async fn ask(&mut self, binding: &Binding, ask: Ask) -> Answer {
        let question = Question {
            key: self.key.clone().within(self.check.stored_name.clone()),
            binding: binding.clone(),
            ask,
        };
        let left_ms = self
            .until
            .saturating_duration_since(Instant::now())
            .as_millis() as u64;
        let answer = self.host.ask(None, question, left_ms).await;
        self.fuel += answer.fuel().unwrap_or(0);
        answer
    }
}

fn unreadable(key: &Key, reason: &str, is_passing: bool) -> Status {
    if is_passing {
        return failed(key, Code::Unavailable, reason);
    }
    let why = format!("{reason}; make a write that leaves a valid value, or delete the key");
    failed(key, Code::FailedPrecondition, &why)
}
