//! What the verdicts of a validator and of a data type mean for a write (Dynamo 4.4).
//!
//! They judge what a client writes and what a merge made of it, here at the coordinator and nowhere else (law 10).
//!
//! Invariant: without a usable verdict nothing is stored, unless the bucket's validator is in warn mode.

use super::step::PutStep;
use crate::bucket::{Binding, ValidatorMode};
use crate::causality::version::Version;
use crate::coordinator::request::{PutError, Rejection};
use crate::coordinator::warning::Warning;
use crate::limits::writes::PUT_STATE_BYTES_MAX;
use crate::names::Key;
use crate::reconcile::answer::{Answer, GuestFailure, Judgement, Resolution, shown};
use crate::reconcile::question::{Ask, Question};
use crate::reconcile::update::UpdateOutcome;

/// Asks a validator about a version.
pub fn validate(key: &Key, validator: &Binding, version: &Version) -> PutStep {
    PutStep::Ask(Box::new(Question {
        key: key.clone(),
        binding: validator.clone(),
        ask: Ask::Validate(version.clone()),
    }))
}

/// A validator's refusal is an error, unless the bucket only warns of it.
pub fn weigh(answer: Answer, mode: ValidatorMode) -> Result<Option<Warning>, PutError> {
    let error = match answer {
        Answer::Judged { judgement, .. } => match judgement {
            Judgement::Accepted => return Ok(None),
            Judgement::Refused { code, message } => PutError::Refused {
                code: shown(&code),
                message: shown(&message),
            },
        },
        Answer::Failed(failure) => unvalidated(&failure),
        _ => PutError::Unvalidated("a resolver answered instead".to_owned()),
    };
    enforce(error, mode).map(Some)
}

/// The same for any reason to refuse a write on the validator's behalf.
pub fn enforce(error: PutError, mode: ValidatorMode) -> Result<Warning, PutError> {
    match (mode, error) {
        (ValidatorMode::Enforce, error) => Err(error),
        (ValidatorMode::Warn, PutError::Refused { code, message }) => {
            Ok(Warning::Refused { code, message })
        }
        (ValidatorMode::Warn, PutError::Rejected { message, .. }) => Ok(Warning::Refused {
            code: "conflict".to_owned(),
            message,
        }),
        (ValidatorMode::Warn, error) => Ok(Warning::Unjudged {
            reason: error.to_string(),
        }),
    }
}

/// Whether the bucket's resolver could parse the value of a put.
pub fn check_parsed(answer: Answer) -> Result<(), PutError> {
    let why = match answer {
        Answer::Judged { judgement, .. } => match judgement {
            Judgement::Accepted => return Ok(()),
            Judgement::Refused { message, .. } => shown(&message),
        },
        Answer::Failed(failure) => return Err(type_failure(&failure)),
        _ => "the plugin answered another question".to_owned(),
    };
    Err(Rejection::InvalidState.error(format!(
        "nothing was stored: the bucket's resolver cannot parse the value: {why}"
    )))
}

/// Whether a data type could show the value of a put.
pub fn check_state(answer: Answer) -> Result<(), PutError> {
    let why = match answer {
        Answer::Viewed { view: Ok(_), .. } => return Ok(()),
        Answer::Viewed {
            view: Err(refusal), ..
        } => shown(&refusal.to_string()),
        Answer::Failed(failure) => return Err(type_failure(&failure)),
        _ => "the plugin answered another question".to_owned(),
    };
    Err(Rejection::InvalidState.error(format!(
        "the value is not a state of the bucket's type: {why}"
    )))
}

/// Why a type will never merge these states, if that is what its answer means. A wrapped library may panic on a change
/// that it has parsed, once the change meets the document.
pub fn incompatibility(answer: &Answer, is_document: bool) -> Option<String> {
    match answer {
        Answer::Resolved {
            resolution: Resolution::KeepSiblings(reason),
            ..
        } if !is_document => Some(shown(reason)),
        Answer::Resolved { resolution, .. } => resolution.incompatibility().map(shown),
        Answer::Failed(failure @ (GuestFailure::Trap { .. } | GuestFailure::OutOfFuel { .. })) => {
            Some(failure.to_string())
        }
        _ => None,
    }
}

/// The error for a put that the bucket's type can never merge with the key's state. Stored, it would make every get fail.
pub fn incompatible(why: &str) -> PutError {
    Rejection::InvalidState.error(format!(
        "nothing was stored: the value cannot be merged with the key's state: {why}"
    ))
}

/// Whether a type could show a key with one more sibling, and would still be able to shrink it.
pub fn check_fit(answer: Answer) -> Result<(), PutError> {
    check_available(&answer)?;
    match answer {
        Answer::Applied { state, .. } => match state.map_or(0, |state| state.len()) {
            0..=PUT_STATE_BYTES_MAX => Ok(()),
            bytes => Err(overfull(&format!("its state would have {bytes} bytes"))),
        },
        Answer::Failed(failure) => Err(overfull(&format!(
            "its siblings could not be merged ({failure})"
        ))),
        _ => Err(overfull("its siblings were not merged in time")),
    }
}

pub fn overfull(why: &str) -> PutError {
    Rejection::KeyFull.error(format!(
        "nothing was stored: the key is full; with this put, {why}; remove something, or continue under another key"
    ))
}

/// The error for a data type that gave no answer.
pub fn type_failure(failure: &GuestFailure) -> PutError {
    if failure.is_deterministic() {
        Rejection::TypeFailed.error(format!("nothing was stored: {failure}"))
    } else {
        unavailable(failure)
    }
}

/// The error for a validator that gave no verdict.
pub fn unvalidated(failure: &GuestFailure) -> PutError {
    if failure.is_deterministic() {
        PutError::Unvalidated(failure.to_string())
    } else {
        unavailable(failure)
    }
}

/// Fails if the cause of a missing answer lies with this node, so that the caller is not told to change the request.
pub fn check_available(answer: &Answer) -> Result<(), PutError> {
    match answer {
        Answer::Failed(failure) if !failure.is_deterministic() => Err(unavailable(failure)),
        _ => Ok(()),
    }
}

fn unavailable(failure: &GuestFailure) -> PutError {
    Rejection::PluginUnavailable.error(format!("nothing was stored: {failure}"))
}

/// Whether a data type has accepted an operation.
pub fn check_outcome(outcome: Option<UpdateOutcome>) -> Result<(), PutError> {
    match outcome {
        Some(UpdateOutcome::Accepted { .. }) => Ok(()),
        Some(UpdateOutcome::Refused(refusal)) => Err(Rejection::OperationRefused.error(format!(
            "the bucket's type refused the operation: {}: {}",
            shown(&refusal.code),
            shown(&refusal.message)
        ))),
        Some(UpdateOutcome::Full { bytes, limit }) => Err(Rejection::KeyFull.error(format!(
            "nothing was stored: the key is full; its state would have {bytes} bytes, and the limit is {limit}; remove something, or continue under another key"
        ))),
        Some(UpdateOutcome::Failed(failure)) => Err(type_failure(&failure)),
        None => Err(Rejection::TypeFailed
            .error("nothing was stored: the bucket's plugin skipped the operation")),
    }
}
