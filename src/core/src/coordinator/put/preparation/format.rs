//! Brings a put into the resolver's current format, for a validator of the level `stored`.
//!
//! Invariant: an upgraded value is stored as a merge of one input, so the merge log keeps what the client sent (invariant 1).

use super::{Phase, Preparation};
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::put::outcome::{unmergeable, upgrade_refusal};
use crate::coordinator::put::step::PutStep;
use crate::coordinator::put::validation::unvalidated;
use crate::coordinator::request::PutError;
use crate::reconcile::answer::{Answer, Resolution};
use crate::reconcile::question::{Ask, Question};
use bytes::Bytes;

impl Preparation {
    pub(super) fn upgrade(&mut self) -> PutStep {
        let Some(binding) = self.properties.upgrader().cloned() else {
            return self.validate();
        };
        if self.version().is_tombstone() {
            return self.validate();
        }
        self.phase = Phase::Upgrading;
        PutStep::Ask(Box::new(Question {
            key: self.write.request.key.clone(),
            binding,
            ask: Ask::Upgrade {
                value: Box::new(self.version().clone()),
                must_merge: true,
            },
        }))
    }

    pub(super) fn on_upgraded(&mut self, answer: Answer) -> PutStep {
        let error = match answer {
            Answer::Viewed {
                view: Ok(current), ..
            } => {
                self.upgraded =
                    Some(current.value).filter(|value| Some(value) != self.version().bytes());
                return self.validate();
            }
            Answer::Viewed {
                view: Err(refusal), ..
            } => upgrade_refusal(refusal),
            Answer::Failed(failure) if failure.is_deterministic() => {
                unmergeable(&failure.to_string())
            }
            Answer::Failed(failure) => {
                self.is_review_late = true;
                unvalidated(&failure)
            }
            _ => PutError::Unvalidated("the resolver answered another question".to_owned()),
        };
        match self.enforce(error) {
            Ok(()) => self.validate(),
            Err(error) => self.fail(error),
        }
    }

    /// Stores the upgraded form of a put that replaces all of the key's values.
    pub(super) fn store_upgraded(&mut self, value: Bytes) -> PutStep {
        let binding = self
            .properties
            .upgrader()
            .expect("it has upgraded the value");
        let merge = Merge::of(
            self.own_version(),
            (&self.context, self.notes_context()),
            self.base(),
            &Object::default(),
        )
        .with_ancestors(self.base(), self.properties.ancestors)
        .at(&self.me, self.properties.activation.epoch);
        let answer = Answer::Resolved {
            resolution: Resolution::Merged(value),
            fuel: 0,
        };
        match merge.by_resolver(answer, binding, self.properties.value_bytes_max) {
            Ok((store, fuel)) => self.store_merged(store, fuel),
            Err(reason) => self.fail(unmergeable(&reason)),
        }
    }

    /// A merge that adds nothing to a stored value leaves its bytes alone, instead of counting as a respelling.
    pub(super) fn keep_spelling(&self, answer: &mut Answer) {
        if self.properties.guards_stored()
            && self.properties.data_type.is_none()
            && let Answer::Resolved {
                resolution: Resolution::Merged(merged),
                ..
            } = answer
            && let Some(stored) = self
                .base()
                .values()
                .filter_map(Version::bytes)
                .find(|stored| rejoin_json::read_alike(stored, merged))
        {
            *merged = stored.clone();
        }
    }
}
