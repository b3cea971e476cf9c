//! Tries a validator's successor on a sample of the bucket's values, before the cluster activates it unasked.
//!
//! Invariant: it passes only if the successor accepts every tried write that the bound version accepts.

use super::stored_sample::{SampleEnd, StoredSample};
use crate::node::Node;
use bytes::Bytes;
use rejoin_core::bucket::{Binding, Properties, Scaling};
use rejoin_core::causality::version::Version;
use rejoin_core::escape::escape;
use rejoin_core::names::{BucketName, Digest, Key};
use rejoin_core::reconcile::answer::{Answer, Judgement};
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::review::{ReviewedWrite, WriteAction};
use rejoin_sandbox::library::Library;
use std::ops::ControlFlow;

/// As many as `rejoin plugin upgrade` tries by default.
const KEYS_MAX: usize = 1_000;

/// The trial of one bucket.
pub struct RefusalTrial {
    bucket: BucketName,
    bound: Binding,
    successor: Binding,
    stored: StoredSample,
}

impl RefusalTrial {
    /// None unless `bound` is the validator of stored values. That of a type sees views.
    pub fn new(
        node: &Node,
        bucket: &BucketName,
        properties: &Properties,
        bound: Digest,
        successor: Digest,
    ) -> Option<Self> {
        let validator = properties
            .validator
            .as_ref()
            .filter(|it| it.digest == bound && !properties.is_typed())?;
        let bound = Binding {
            scaling: Scaling::FuelAndMemory,
            ..validator.clone()
        };
        Some(Self {
            bucket: bucket.clone(),
            successor: Binding {
                digest: successor,
                fuel: node
                    .membership
                    .catalog()
                    .fuel_for(successor, Some(validator)),
                ..bound.clone()
            },
            bound,
            stored: StoredSample::new(node, bucket),
        })
    }

    /// Blocks. Fails with the first write that only the successor refuses.
    pub fn run(&self, library: &Library) -> Result<(), String> {
        let bound = library
            .admitted(self.bound.digest)
            .map_err(|error| error.to_string())?;
        let sees_deletes = bound.description.sight.sees_writes();
        let mut keys = 0;
        let end = self.stored.visit(|(key, live)| {
            keys += 1;
            let refusal = live
                .iter()
                .find_map(|value| self.new_refusal(library, &key, value, sees_deletes));
            if refusal.is_some() || keys == KEYS_MAX {
                return ControlFlow::Break(refusal);
            }
            ControlFlow::Continue(())
        });
        match end.map_err(|error| error.to_string())? {
            SampleEnd::Stopped(Some(refusal)) => Err(refusal),
            _ => Ok(()),
        }
    }

    fn new_refusal(
        &self,
        library: &Library,
        key: &Bytes,
        value: &Version,
        sees_deletes: bool,
    ) -> Option<String> {
        let key = Key::new(self.bucket.clone(), key.clone()).ok()?;
        let value = Version::value(value.bytes()?.clone(), 0);
        let writes = [
            (WriteAction::Put, value.clone(), None),
            (WriteAction::Put, value.clone(), Some(value.clone())),
            (
                WriteAction::Delete,
                Version::value(Bytes::new(), 0),
                Some(value),
            ),
        ];
        writes.into_iter().find_map(|(action, next, previous)| {
            let write = ReviewedWrite {
                caller: Some("".into()),
                previous,
                ..ReviewedWrite::new(action, next)
            };
            let accepts = |binding: &Binding| {
                let question = Question {
                    key: key.clone(),
                    binding: binding.clone(),
                    ask: Ask::Review(Box::new(write.clone())),
                };
                matches!(
                    library.answer_in_full(&question),
                    Answer::Judged {
                        judgement: Judgement::Accepted,
                        ..
                    }
                )
            };
            let was_unseen = action == WriteAction::Delete && !sees_deletes;
            let is_unseen = || {
                was_unseen
                    && library
                        .admitted(self.successor.digest)
                        .is_ok_and(|it| !it.description.sight.sees_writes())
            };
            let is_refused =
                !is_unseen() && !accepts(&self.successor) && (was_unseen || accepts(&self.bound));
            is_refused.then(|| {
                format!(
                    "the new version would refuse a {} of the key {}",
                    action.name(),
                    escape(key.bytes())
                )
            })
        })
    }
}
