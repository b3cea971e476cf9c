//! The writes that a validator of the level `stored` is not even asked about (`docs/validators.md`).
//!
//! Invariant: after a write that passes, the key has just the value that the validator was shown, or none, or is unchanged.

use crate::bucket::Properties;
use crate::causality::context::Context;
use crate::causality::object::Object;
use crate::coordinator::request::{PutError, PutRequest, Rejection, Resolved};
use crate::reconcile::answer::shown;
use crate::reconcile::update::TypeRefusal;
use crate::replica::store::PendingWrite;

/// A state holds more than its view shows, such as removals of what others have yet to add.
pub fn check_raw_state(request: &PutRequest, properties: &Properties) -> Result<(), PutError> {
    let is_raw = properties.data_type.is_some()
        && !properties.has_documents()
        && !request.version.is_tombstone();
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
