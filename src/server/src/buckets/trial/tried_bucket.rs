//! Gets and writes of one key under properties that its bucket need not have. They run the node's own code, and store nothing.
//!
//! Invariant: a failure that lies with this node is an error, never a result.

use crate::admission::deadline::Deadline;
use crate::kv::merge_review::MergeReview;
use crate::kv::preview;
use crate::kv::view::Viewer;
use crate::plugins::host::PluginHost;
use crate::reason::{Outcome, Reason};
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, DocumentHooks, Properties, ValidatorLevel, ValidatorMode};
use rejoin_core::causality::context::Context;
use rejoin_core::causality::document::context_of;
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::coordinator::put::preview::PutPreview;
use rejoin_core::coordinator::request::{PutError, PutRequest, Resolved, WriteKind};
use rejoin_core::coordinator::shown::{PolicyStep, ShownValues};
use rejoin_core::limits::versions::TRIAL_MS_MAX;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement, shown};
use rejoin_core::reconcile::question::{Ask, Question, canonical};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_core::reconcile::siblings::Siblings;
use rejoin_core::reconcile::update::UpdateOutcome;
use rejoin_sandbox::fixtures::{host_failure, updates};
use std::sync::Arc;
use tonic::{Code, Status};

/// A writer may go on from any sibling, and each such save parses them all. A new key costs only its own value.
const SIBLINGS_WRITTEN_MAX: usize = 4;

pub struct TriedBucket<'a> {
    host: &'a PluginHost,
    /// As a shard would have them.
    pub properties: Properties,
    review: Option<MergeReview>,
    viewer: Option<Viewer>,
}

/// What the replicas hold of a key, at one time.
pub struct StoredKey {
    pub key: Key,
    pub object: Object,
    pub wall_ms: u64,
}

/// What a client writes after it has read a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TriedWrite {
    /// What it has read, over itself.
    Again,
    /// The same as a new key.
    AsNew,
    Delete,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TriedRefusal {
    /// None: the bucket's rule cannot take the value. Empty: a limit, or a validator without a usable verdict.
    pub code: Option<String>,
    pub message: String,
}

impl<'a> TriedBucket<'a> {
    pub fn new(
        host: &'a PluginHost,
        snapshot: &Snapshot,
        name: &BucketName,
        bucket: &Properties,
    ) -> Self {
        let mut properties = snapshot.catalog.restricted(bucket);
        snapshot.apply_plugin_facts(&mut properties);
        properties.previous_release = snapshot.previous_release();
        Self {
            host,
            properties,
            review: MergeReview::of(snapshot, name, bucket, false),
            viewer: Viewer::of(snapshot, name, bucket),
        }
    }

    /// The values that a get returns, or why it fails.
    pub async fn get(&self, stored: &StoredKey) -> Result<Result<Vec<Version>, String>, Status> {
        let mut values = self.merged(stored).await?;
        let shown = async {
            let ShownValues { versions, resolved } = &mut values;
            if let Some(review) = &self.review {
                let shown = (&mut *versions, &mut *resolved);
                let reviewed =
                    review.apply(self.host, &stored.key, &stored.object, shown, TRIAL_MS_MAX);
                if let Some(failure) = reviewed.await?.passing_failure {
                    return Err(busy(&failure));
                }
            }
            self.view(&stored.key, &mut values).await
        };
        match shown.await {
            Ok(()) => Ok(Ok(values.versions)),
            Err(failure) if failure.code() == Code::FailedPrecondition => {
                Ok(Err(failure.message().to_owned()))
            }
            Err(error) => Err(error),
        }
    }

    /// What the resolver makes of the inputs of an earlier merge.
    pub async fn merge(&self, key: &Key, inputs: Vec<Version>) -> Result<Vec<Version>, Status> {
        let siblings = Siblings::new(canonical(inputs.clone()));
        match self.properties.policy.resolver().zip(siblings) {
            Some((resolver, siblings)) => Ok(self.resolve(key, resolver, siblings).await?.versions),
            None => Ok(inputs),
        }
    }

    /// Why this caller cannot make the write, after a get has shown these values. The view of a type cannot be written, so it is only judged.
    pub async fn refusal(
        &self,
        stored: &StoredKey,
        shown: &[Version],
        write: TriedWrite,
        caller: &Arc<str>,
    ) -> Result<Option<TriedRefusal>, Status> {
        let bucket = &self.properties;
        if bucket.is_typed() {
            return match bucket.validator_mode {
                ValidatorMode::Enforce => self.check(stored, Some(caller)).await,
                ValidatorMode::Warn => Ok(None),
            };
        }
        let key = &stored.key;
        let values_max = if write == TriedWrite::AsNew {
            usize::MAX
        } else {
            SIBLINGS_WRITTEN_MAX
        };
        for value in shown.iter().take(values_max) {
            let Some(bytes) = value.bytes() else { continue };
            if let Some(resolver) = bucket.policy.resolver().filter(|_| !bucket.merges_edits())
                && let Err(error) = self
                    .host
                    .plugins
                    .library()
                    .check_ids(resolver.digest, bytes)
            {
                return Ok(Some(TriedRefusal {
                    code: None,
                    message: error.to_string(),
                }));
            }
            let version = Version::value(bytes.clone(), 0);
            let mut request = PutRequest::new(key.clone(), Context::default(), version);
            let mut object = Object::default();
            if write != TriedWrite::AsNew {
                object = stored.object.clone();
                request.context = context_of(&object, shown);
            }
            if write == TriedWrite::Delete {
                request.version = Version::tombstone(0);
            } else if !bucket.merges_edits() {
                request.version.content_type.clone_from(&value.content_type);
                request.version.metadata.clone_from(&value.metadata);
            } else {
                request.terms.kind = WriteKind::Operation;
                if write == TriedWrite::Again {
                    request.terms.base = bytes.clone();
                }
            }
            request.terms.caller = bucket
                .validator_level
                .sees_writes()
                .then(|| Arc::clone(caller));
            let me = self.host.node.id();
            let preview = PutPreview::new(request, bucket.clone(), object, me, stored.wall_ms);
            if let Err(error) =
                preview::run(self.host, preview, Deadline::after(TRIAL_MS_MAX)).await
            {
                return refusal_of(error).map(Some);
            }
        }
        Ok(None)
    }

    /// Why the layout cannot take these documents, whatever the validator says.
    pub async fn misfit(
        &self,
        stored: &StoredKey,
        shown: &[Version],
    ) -> Result<Option<String>, Status> {
        let unvalidated = Self {
            host: self.host,
            properties: Properties {
                validator: None,
                // It may rightly refuse a stored document as a new one.
                hooks: DocumentHooks {
                    finishes: false,
                    ..self.properties.hooks
                },
                validator_level: ValidatorLevel::default(),
                ..self.properties.clone()
            },
            review: None,
            viewer: None,
        };
        let refusal = unvalidated
            .refusal(stored, shown, TriedWrite::AsNew, &"".into())
            .await?;
        Ok(refusal.filter(|it| it.code.is_none()).map(|it| it.message))
    }

    /// Why the validator refuses a stored value, under the action `check`.
    pub async fn check(
        &self,
        stored: &StoredKey,
        caller: Option<&Arc<str>>,
    ) -> Result<Option<TriedRefusal>, Status> {
        let bucket = &self.properties;
        let key = &stored.key;
        let Some(validator) = &bucket.validator else {
            return Ok(None);
        };
        let refused = |code: &str, message: &str| {
            Ok(Some(TriedRefusal {
                code: Some(shown(code)),
                message: shown(message),
            }))
        };
        let level = bucket.validator_level;
        let mut values = self.merged(stored).await?;
        if level != ValidatorLevel::Bytes && bucket.is_typed() {
            if let Err(failure) = self.view(key, &mut values).await {
                return refused("", failure.message());
            }
        } else if !level.sees_writes() && !bucket.merges_edits() {
            // A merge can break a rule that each sibling keeps, and the reverse.
            let is_merged = matches!(values.resolved, Resolved::Merged { .. });
            values.versions.retain(|_| is_merged);
            values
                .versions
                .splice(..0, stored.object.live(stored.wall_ms).cloned());
        }
        for mut value in values.versions {
            let upgrader = bucket
                .policy
                .resolver()
                .filter(|_| level.sees_writes() && !bucket.is_typed());
            if let Some(upgrader) = upgrader {
                let ask = Ask::Upgrade {
                    value: Box::new(value.clone()),
                    must_merge: true,
                };
                match self.ask(key, upgrader, ask).await? {
                    Answer::Viewed {
                        view: Ok(current), ..
                    } => value.content = Content::Value(current.value),
                    Answer::Viewed {
                        view: Err(refusal), ..
                    } => return refused(&refusal.code, &refusal.message),
                    Answer::Failed(failure) => return refused("", &failure.to_string()),
                    _ => return refused("", "the resolver did not upgrade it"),
                }
            }
            let ask = if level.sees_writes() {
                Ask::Review(Box::new(ReviewedWrite {
                    caller: caller.cloned(),
                    is_document: bucket.has_documents(),
                    ..ReviewedWrite::new(WriteAction::Check, value)
                }))
            } else {
                Ask::Validate(value)
            };
            match self.ask(key, validator, ask).await? {
                Answer::Judged {
                    judgement: Judgement::Accepted,
                    ..
                } => {}
                Answer::Judged {
                    judgement: Judgement::Refused { code, message },
                    ..
                } => {
                    return refused(if code.is_empty() { "(no code)" } else { &code }, &message);
                }
                Answer::Failed(failure) => return refused("", &failure.to_string()),
                _ => return refused("", "it did not validate"),
            }
        }
        Ok(None)
    }

    /// Why a resolver that parses every put refuses this one.
    pub async fn unparsed(&self, key: &Key, value: Bytes) -> Result<Option<String>, Status> {
        let bucket = &self.properties;
        let Some(editor) = bucket.policy.resolver().filter(|_| bucket.parses_puts) else {
            return Ok(None);
        };
        Ok(match self.ask(key, editor, Ask::Parse(value)).await? {
            Answer::Judged {
                judgement: Judgement::Refused { message, .. },
                ..
            } => Some(message),
            Answer::Failed(failure) => Some(failure.to_string()),
            _ => None,
        })
    }

    /// Applies operations to the states of a type. Returns the next state, and why each operation fails.
    pub async fn apply(
        &self,
        key: &Key,
        siblings: Vec<Version>,
        operations: &[Bytes],
    ) -> Result<(Option<Bytes>, Vec<Option<String>>), Status> {
        let Some(resolver) = self.properties.policy.resolver() else {
            return Ok(Default::default());
        };
        let ask = Ask::Apply {
            siblings: canonical(siblings),
            operations: updates(operations.to_vec()),
        };
        let Answer::Applied {
            state, outcomes, ..
        } = self.ask(key, resolver, ask).await?
        else {
            return Ok((
                None,
                vec![Some("it fails on the state".to_owned()); operations.len()],
            ));
        };
        let failures = outcomes.into_iter().map(|outcome| match outcome {
            UpdateOutcome::Refused(refusal) => Some(refusal.to_string()),
            UpdateOutcome::Failed(failure) => Some(failure.to_string()),
            UpdateOutcome::Accepted { .. } | UpdateOutcome::Full { .. } => None,
        });
        Ok((state, failures.collect()))
    }

    async fn merged(&self, stored: &StoredKey) -> Result<ShownValues, Status> {
        match PolicyStep::new(&stored.object, &self.properties, stored.wall_ms) {
            PolicyStep::Show(values) => Ok(values),
            PolicyStep::Resolve(resolver, siblings) => {
                self.resolve(&stored.key, resolver, siblings).await
            }
        }
    }

    async fn resolve(
        &self,
        key: &Key,
        resolver: &Binding,
        siblings: Siblings,
    ) -> Result<ShownValues, Status> {
        let answer = self
            .ask(key, resolver, Ask::Resolve(siblings.clone()))
            .await?;
        Ok(ShownValues::answered(
            answer,
            resolver,
            &siblings,
            &self.properties,
        ))
    }

    async fn view(&self, key: &Key, values: &mut ShownValues) -> Result<(), Status> {
        if let Some(viewer) = &self.viewer {
            let ShownValues { versions, resolved } = values;
            viewer
                .show(self.host, key, versions, resolved, TRIAL_MS_MAX)
                .await?;
        }
        Ok(())
    }

    async fn ask(&self, key: &Key, binding: &Binding, ask: Ask) -> Result<Answer, Status> {
        let question = Question {
            key: key.clone(),
            binding: binding.clone(),
            ask,
        };
        let answer = self.host.ask(None, question, TRIAL_MS_MAX).await;
        match host_failure(&answer) {
            Some(failure) => Err(busy(failure)),
            None => Ok(answer),
        }
    }
}

fn refusal_of(error: PutError) -> Result<TriedRefusal, Status> {
    let message = error.to_string();
    let why = message.trim_start_matches("nothing was stored: ");
    let message = why
        .trim_start_matches("the bucket merges edits, and ")
        .to_owned();
    let code = match error {
        PutError::Refused { code, message } => {
            return Ok(TriedRefusal {
                code: Some(code),
                message,
            });
        }
        PutError::Unvalidated(_) | PutError::Version(_) | PutError::TooLarge(_) => {
            Some(String::new())
        }
        error => match status::of_put(error) {
            passing if passing.code() == Code::Unavailable => return Err(passing),
            _ => None,
        },
    };
    Ok(TriedRefusal { code, message })
}

fn busy(failure: &impl ToString) -> Status {
    status::new(
        Code::Unavailable,
        Reason::NotStored,
        Some(Outcome::NotStored),
        failure.to_string(),
    )
}
