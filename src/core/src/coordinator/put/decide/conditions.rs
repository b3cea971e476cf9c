//! Checks the conditions of a turn's writes against the key, as a get of its kind of bucket would show it.
//!
//! Invariant: a write whose condition does not hold is refused here, unless only its type can tell whether it is a repeat.

use super::turn::{Halt, WriteTurn};
use crate::causality::context::Context;
use crate::causality::lifetime::with_expiries;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::condition::{ConditionFailure, WriteCondition};
use crate::coordinator::put::needs::WriteMethod;
use crate::coordinator::shown::ShownValues;
use rejoin_edits::SeenSaves;

/// `document` is what a get shows, if the bucket merges edits.
pub fn check(turn: &mut WriteTurn, document: Option<&ShownValues>) -> Result<(), Halt> {
    // A write with a condition is alone in its turn.
    let request = turn.write().request();
    let Some(condition) = request.terms.condition else {
        return Ok(());
    };
    let (seen, object, bucket) = (&request.context, &turn.object, &turn.guests.bucket);
    let outcome = match document {
        Some(shown) => check_document(condition, seen, object, &shown.versions, turn.wall_ms),
        // The client got this context with an operation's reply that lacked the latest state, so it has not seen the key as it is.
        None if bucket.is_typed()
            && condition == WriteCondition::IfContext
            && seen.omits_own_write =>
        {
            Err(condition.failure(object.live(turn.wall_ms).count(), &[]))
        }
        None => condition.check(seen, object, turn.wall_ms),
    };
    let asks_type =
        turn.method == WriteMethod::Operations && bucket.is_exact() && request.tag().is_some();
    turn.refuse_fresh(|write| {
        match outcome.clone() {
            Ok(context) => write.checked = Some(context),
            Err(failure) if asks_type => write.unmet = Some(failure.into()),
            Err(failure) => return Err(failure.into()),
        }
        Ok(())
    })
}

fn check_document(
    condition: WriteCondition,
    seen: &Context,
    object: &Object,
    shown: &[Version],
    wall_ms: u64,
) -> Result<Context, ConditionFailure> {
    // A value beside the tombstone that has removed it does not count.
    let ended = shown.is_empty().then_some(0);
    let object = with_expiries(object, |value| ended.or(value.expires_at_ms));
    let context = condition.check(seen, &object, wall_ms)?;
    // A writer's context can cover its own version, but not the saves that went into it.
    let misses_save = !SeenSaves::from(seen).includes(&SeenSaves::from(&object.context()));
    if misses_save && !shown.is_empty() && condition == WriteCondition::IfContext {
        return Err(condition.failure(shown.len(), &[]));
    }
    Ok(context)
}
