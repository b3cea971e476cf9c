//! The guest calls of a put: their deadlines, and the handling of a validator's verdict (Dynamo 4.4).
//!
//! Validators judge what a client writes and what a merge made of it, here at the coordinator and nowhere else (law 10).
//!
//! Invariant: without a usable verdict from the validator nothing is stored, unless the bucket is in warn mode.

use super::{Phase, PutCoordinator, PutStep};
use crate::bucket::{Binding, ValidatorMode};
use crate::causality::version::Version;
use crate::coordinator::guest_deadline::{judge_by, out_of_time, resolve_by};
use crate::coordinator::request::PutError;
use crate::coordinator::warning::Warning;
use crate::names::Millis;
use crate::reconcile::answer::{Answer, Judgement, shown};
use crate::reconcile::question::{Ask, Question};
use crate::replica::store::PendingWrite;

impl PutCoordinator {
    /// A guest was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis, question: &Question) -> Millis {
        let until = match &question.ask {
            Ask::Resolve(siblings) => resolve_by(now, self.deadline, &question.binding, siblings),
            Ask::Validate(_) | Ask::Apply { .. } | Ask::View(_) => judge_by(now, self.deadline),
        };
        self.slice = (now, until);
        until
    }

    /// Whether the put may call a resolver on the stored versions.
    pub fn may_merge(&self) -> bool {
        let is_plain = self.request.version.is_tombstone() || !self.properties.merge_on_put;
        self.properties.policy.resolver().is_some()
            && self.properties.paused().is_none()
            && !is_plain
    }

    /// Whether the put is merging, so that other puts wait for its result.
    pub fn is_merging(&self) -> bool {
        matches!(
            self.phase,
            Phase::Merging(_) | Phase::ValidatingMerged { .. }
        )
    }

    /// Queues the put behind another put's merge, with the same timeout as for its own merge.
    pub fn on_line(&mut self, now: Millis) {
        if let Some(binding) = self.properties.policy.resolver() {
            let own = std::slice::from_ref(&self.request.version);
            self.slice = (now, resolve_by(now, self.deadline, binding, own));
            self.phase = Phase::InLine;
        }
    }

    pub fn is_in_line(&self) -> bool {
        self.phase == Phase::InLine
    }

    /// Handles a guest timeout: a merge is skipped; the validation of a client's value ends without a verdict.
    pub(super) fn on_late_guest(&mut self) -> PutStep {
        let late = |binding: Option<&Binding>| {
            let late = binding.map(|binding| out_of_time(binding, self.slice));
            late.map(Answer::Failed)
        };
        let answer = match &self.phase {
            Phase::Merging(_) => late(self.properties.policy.resolver()),
            _ => late(self.properties.validator.as_ref()),
        };
        match answer {
            Some(answer) => self.on_answer(answer),
            None => self.keep_siblings("its guest did not answer in time".to_owned()),
        }
    }

    pub(super) fn validation(&self, binding: &Binding, version: &Version) -> Question {
        Question {
            key: self.request.key.clone(),
            binding: binding.clone(),
            ask: Ask::Validate(version.clone()),
        }
    }

    pub(super) fn on_judged(&mut self, answer: Answer) -> PutStep {
        match self.weigh(answer) {
            Ok(()) => self.read_local(),
            Err(error) => self.fail(error),
        }
    }

    pub(super) fn check_merged(&mut self, store: PendingWrite, fuel: u64) -> PutStep {
        match &self.properties.validator {
            Some(validator) if !store.version.is_tombstone() => {
                let question = self.validation(validator, &store.version);
                let store = Box::new(store);
                self.phase = Phase::ValidatingMerged { store, fuel };
                PutStep::Ask(Box::new(question))
            }
            _ => self.store_merged(store, fuel),
        }
    }

    pub(super) fn on_merged_judged(
        &mut self,
        store: PendingWrite,
        fuel: u64,
        answer: Answer,
    ) -> PutStep {
        match self.weigh(answer) {
            Ok(()) => self.store_merged(store, fuel),
            Err(error) => self.keep_siblings(format!("the merged value was not taken: {error}")),
        }
    }

    /// A refusal, unless the bucket only warns of it.
    fn weigh(&mut self, answer: Answer) -> Result<(), PutError> {
        let judged = refusal(answer);
        match (judged, self.properties.validator_mode) {
            (Err(error), ValidatorMode::Warn) => {
                self.refused = Some(warning(error));
                Ok(())
            }
            (judged, _) => judged,
        }
    }
}

fn warning(error: PutError) -> Warning {
    match error {
        PutError::Refused { code, message } => Warning::Refused { code, message },
        error => Warning::Unjudged {
            reason: error.to_string(),
        },
    }
}

/// An unusable answer counts as a refusal: the bucket fails closed.
fn refusal(answer: Answer) -> Result<(), PutError> {
    match answer {
        Answer::Judged {
            judgement: Judgement::Accepted,
            ..
        } => Ok(()),
        Answer::Judged {
            judgement: Judgement::Refused { code, message },
            ..
        } => Err(PutError::Refused {
            code: shown(&code),
            message: shown(&message),
        }),
        Answer::Failed(failure) => Err(PutError::Unvalidated(failure.to_string())),
        Answer::Resolved { .. } | Answer::Applied { .. } | Answer::Viewed { .. } => Err(
            PutError::Unvalidated("a resolver answered instead".to_owned()),
        ),
    }
}
