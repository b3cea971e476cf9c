//! Whether another version of a type can read a bucket's states, for an activation and for a rollback.
//!
//! Tries a state that the active version makes now, and a sample of those on this node's disk.
//!
//! Invariant: a fault of the active version is no reason to keep it, so a state that it cannot read itself is ignored.

use super::binding::BindingChecks;
use super::stored_sample::{SampleEnd, StoredSample};
use crate::status;
use bytes::Bytes;
use rejoin_core::bucket::Binding;
use rejoin_core::escape::escape;
use rejoin_core::limits::versions::STORED_STATES_CHECK_MS;
use rejoin_core::names::{BucketName, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::{Update, UpdateWriter};
use rejoin_core::replica::storage::StorageError;
use rejoin_sandbox::guest::call_types::{EditKind, EditRequest};
use rejoin_sandbox::library::Library;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};
use tonic::Status;

impl BindingChecks<'_> {
    /// Describes a state that `active` can read and `wanted` cannot, if one is found. A rollback is judged by the stored states
    /// alone if all of them were tried: the newer version may have a format that no key uses yet.
    pub(super) async fn unreadable_state(
        &self,
        bucket: &BucketName,
        active: &Binding,
        wanted: &Binding,
        is_rollback: bool,
    ) -> Result<Option<String>, Status> {
        if active.digest == wanted.digest && active.params == wanted.params {
            return Ok(None);
        }
        self.stage(wanted.digest).await?;
        // An active version that cannot be loaded reads nothing, and can always be replaced.
        if let Err(error) = self.stage(active.digest).await
            && error.code() != tonic::Code::Internal
        {
            return Err(error);
        }
        // As in a get, the default limits grow with the size of a state.
        let catalog = self.node.membership.catalog();
        let scaled = |binding: &Binding| Binding {
            scaling: catalog.scaling_of(binding),
            ..binding.clone()
        };
        let change = VersionChange {
            bucket: bucket.clone(),
            active: scaled(active),
            wanted: scaled(wanted),
        };
        let stored = StoredSample::new(self.node, bucket);
        let tried = self.plugins.law_checks().in_turn(move |library| {
            let found = change.try_stored(library, &stored);
            found.map(|end| match end {
                SampleEnd::Stopped(Some(why)) => Some(why),
                SampleEnd::WholeBucket if is_rollback => None,
                _ => change
                    .try_fresh(library)
                    .map(|why| format!("a state made from the typical operations: {why}")),
            })
        });
        tried
            .await
            .map_err(|error| status::internal(error.to_string()))?
            .map_err(|error| status::internal(error.to_string()))
    }
}

struct VersionChange {
    bucket: BucketName,
    active: Binding,
    wanted: Binding,
}

impl VersionChange {
    fn try_fresh(&self, library: &Library) -> Option<String> {
        let key = Key::new(self.bucket.clone(), Bytes::from_static(b"sample")).ok()?;
        let question = Question::blank(key, self.active.clone());
        let state = operated_state(library, question.clone())
            .or_else(|| edited_state(library, &question))?;
        let is_editor = library
            .admitted(self.wanted.digest)
            .is_ok_and(|admitted| admitted.is_editor);
        let parse = is_editor.then(|| Ask::Parse(state.clone()));
        parse
            .into_iter()
            .chain([Ask::View(state)])
            .find_map(|ask| refusal(library, &question.key, &self.wanted, ask))
    }

    fn try_stored(
        &self,
        library: &Library,
        stored: &StoredSample,
    ) -> Result<SampleEnd<Option<String>>, StorageError> {
        let end = Instant::now() + Duration::from_millis(STORED_STATES_CHECK_MS);
        stored.visit(|(key, live)| {
            let found = live
                .iter()
                .filter(|version| {
                    version.merged_by != Some(self.wanted.digest)
                        || self.active.params != self.wanted.params
                })
                .find_map(|version| self.try_state(library, &key, version.bytes()?));
            if found.is_some() || Instant::now() >= end {
                return ControlFlow::Break(found);
            }
            ControlFlow::Continue(())
        })
    }

    fn try_state(&self, library: &Library, key: &Bytes, state: &Bytes) -> Option<String> {
        let key = Key::new(self.bucket.clone(), key.clone()).ok()?;
        let view = |binding| refusal(library, &key, binding, Ask::View(state.clone()));
        let why = view(&self.wanted).filter(|_| view(&self.active).is_none())?;
        Some(format!("key {}: {why}", escape(key.bytes())))
    }
}

/// Why a plugin does not accept a state.
fn refusal(library: &Library, key: &Key, binding: &Binding, ask: Ask) -> Option<String> {
    let question = Question {
        key: key.clone(),
        binding: binding.clone(),
        ask,
    };
    match library.answer(&question).answer {
        Answer::Judged {
            judgement: Judgement::Refused { message, .. },
            ..
        } => Some(message),
        Answer::Viewed { view, .. } => view.err().map(|refusal| refusal.to_string()),
        Answer::Failed(failure) => Some(failure.to_string()),
        _ => None,
    }
}

/// The state after a type's typical operations; `None` if it has none.
fn operated_state(library: &Library, mut question: Question) -> Option<Bytes> {
    let typical = library.operations(&question).result.ok()?;
    let operations = typical.into_iter().zip(1..).map(|(operation, counter)| {
        Update::new(
            operation,
            UpdateWriter {
                actor: "sample".to_owned(),
                counter,
                now_ms: 0,
            },
        )
    });
    question.ask = Ask::Apply {
        siblings: Vec::new(),
        operations: operations.collect(),
    };
    match library.answer_in_full(&question) {
        Answer::Applied { state, .. } => state,
        _ => None,
    }
}

/// What the first client of a key puts; `None` without an editor.
fn edited_state(library: &Library, question: &Question) -> Option<Bytes> {
    let request = EditRequest {
        actor: 1,
        kind: EditKind::Add,
        seed: 1,
    };
    library.edit(question, None, request).result.ok()?
}
