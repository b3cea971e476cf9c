//! What the verdicts of a validator and of a data type mean for a write (Dynamo 4.4).
//!
//! They judge what a client writes and what a merge made of it, here at the coordinator and nowhere else (invariant 10).
//!
//! Invariant: without a usable verdict nothing is stored, unless the bucket's validator is in warn mode.

use super::guests::PluginCalls;
use crate::bucket::{Properties, ValidatorMode};
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::coordinator::request::{PutError, PutRequest, Rejection, Resolved};
use crate::coordinator::warning::Warning;
use crate::reconcile::answer::{Answer, GuestFailure, Judgement, shown};
use crate::reconcile::update::{TypeRefusal, UpdateOutcome};
use crate::replica::store::PendingWrite;

/// Fails with a reason to refuse a write on the validator's behalf, unless the bucket only warns of it.
pub fn enforce(error: PutError, guests: &PluginCalls) -> Result<(), PutError> {
    guests.warn(Some(match error {
        error if guests.bucket.validator_mode == ValidatorMode::Enforce => return Err(error),
        PutError::Refused { code, message } => Warning::Refused { code, message },
        PutError::Rejected { message, .. } => Warning::Refused {
            code: "conflict".to_owned(),
            message,
        },
        error => Warning::Unjudged {
            reason: error.to_string(),
        },
    }));
    Ok(())
}

pub fn refusal(code: &str, message: &str) -> PutError {
    PutError::Refused {
        code: shown(code),
        message: shown(message),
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

/// A state holds more than its view shows, such as removals of what others have yet to add.
pub fn check_raw_state(request: &PutRequest, properties: &Properties) -> Result<(), PutError> {
    let is_raw =
        properties.is_typed() && !properties.has_documents() && !request.version.is_tombstone();
    if !is_raw || request.terms.is_admin {
        return Ok(());
    }
    Err(PutError::Refused {
        code: "raw-state".to_owned(),
        message: "only an admin may put a state into this bucket; apply an operation".to_owned(),
    })
}

/// Refuses a put that would leave siblings, and a delete that would take some of them.
pub fn check_single(
    write: &PendingWrite,
    resolved: &Resolved,
    local: &Object,
    wall_ms: u64,
) -> Result<(), PutError> {
    let mut left = local.clone();
    left.discard(&local.replaced_by(&write.context));
    let left = left.live(wall_ms).count();
    if left == 0 || (write.version.is_tombstone() && left == local.live(wall_ms).count()) {
        return Ok(());
    }
    let why = "the key has a value that the write's context does not cover";
    Err(match resolved {
        Resolved::Siblings { reason } => {
            conflict(&format!("{why}, and they were not merged ({reason})"))
        }
        Resolved::Single | Resolved::Merged { .. } => conflict(why),
    })
}

/// Refuses a write if a value has arrived since it was judged.
pub fn check_unchanged(local: &Object, judged: &Context) -> Result<(), PutError> {
    if local
        .versions()
        .all(|(dot, version)| version.is_tombstone() || dot.counter <= judged.count_of(dot.actor))
    {
        return Ok(());
    }
    Err(conflict("the key changed while the validator ran"))
}

/// The sandbox may refuse a value before the resolver sees it, with a code of its own.
pub fn upgrade_refusal(TypeRefusal { code, message }: TypeRefusal) -> PutError {
    if code == "unmergeable" {
        unmergeable(&message)
    } else {
        PutError::Refused { code, message }
    }
}

pub fn unmergeable(why: &str) -> PutError {
    PutError::Refused {
        code: "unmergeable".to_owned(),
        message: format!(
            "the bucket's resolver could not merge later writes with this value: {}",
            shown(why).replacen("a sibling", "it", 1)
        ),
    }
}

pub fn conflict(why: &str) -> PutError {
    Rejection::Conflict.error(format!(
        "{why}; get the key, and write with the new context"
    ))
}
