//! What is special about merging a put into a typed key: whether its type can merge it and has room for it.
//!
//! Invariant: a put becomes a sibling of a large state only if the type has shown them together.

use super::Put;
use crate::bucket::Binding;
use crate::causality::lifetime::with_expiries;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::put::decide::verdicts::{check_available, overfull};
use crate::coordinator::request::{PutError, Rejection};
use crate::limits::writes::PUT_STATE_BYTES_MAX;
use crate::reconcile::answer::{Answer, GuestFailure, Resolution, shown};
use crate::reconcile::question::{Ask, canonical};
use bytes::Bytes;

impl Put<'_> {
    /// A merge lasts as long as its inputs, so those of a typed key get the expiry that the key will have.
    pub(super) fn with_own_expiry(&self, inputs: Object) -> Object {
        if !self.bucket.is_typed() {
            return inputs;
        }
        with_expiries(&inputs, |value| {
            let expiring = if value.is_live(self.wall_ms) {
                &self.own
            } else {
                value
            };
            expiring.expires_at_ms
        })
    }

    /// Refuses a state that the type can never merge with the stored ones, because it would make every get fail.
    ///
    /// If those do not merge either, the put may not be at fault, and the key stays writable (invariant 2). This then returns why the
    /// siblings stay.
    pub(super) async fn check_compatible(
        &self,
        answer: &Answer,
        merge: &Merge,
        resolver: &Binding,
    ) -> Result<Option<String>, PutError> {
        let why = match answer {
            _ if !self.bucket.is_typed() => None,
            Answer::Resolved {
                resolution: Resolution::KeepSiblings(reason),
                ..
            } if !self.bucket.has_documents() => Some(shown(reason)),
            Answer::Resolved { resolution, .. } => resolution.incompatibility().map(shown),
            // A wrapped library may panic on a change that it has parsed, once the change meets the document.
            Answer::Failed(
                failure @ (GuestFailure::Trap { .. } | GuestFailure::OutOfFuel { .. }),
            ) => Some(failure.to_string()),
            _ => None,
        };
        let stored = || merge.question_of_stored(self.request.key.clone(), resolver.clone());
        let Some((reason, question)) = why.as_ref().and_then(|why| Some((why, stored()?))) else {
            return Ok(why);
        };
        match self.guests.put(question, true).await {
            Answer::Resolved {
                resolution: Resolution::Merged(_) | Resolution::Pick(_),
                ..
            } => Err(Rejection::InvalidState.error(format!(
                "nothing was stored: the value cannot be merged with the key's state: {reason}"
            ))),
            answer => check_available(&answer).map(|()| why),
        }
    }

    /// Fails unless the type could show its key with this sibling, and would still be able to shrink it.
    pub(super) async fn check_room(&self, sibling: &Version) -> Result<(), PutError> {
        let is_state = self.bucket.is_typed() && !sibling.is_tombstone();
        let Some(resolver) = self.bucket.policy.resolver().filter(|_| is_state) else {
            return Ok(());
        };
        let states = || self.object.live(self.wall_ms).chain([sibling]);
        let bytes: usize = states().filter_map(Version::bytes).map(Bytes::len).sum();
        if bytes <= PUT_STATE_BYTES_MAX {
            return Ok(());
        }
        if let Some(reason) = self.bucket.paused() {
            return Err(overfull(&format!(
                "its siblings would have {bytes} bytes, and are not merged ({reason})"
            )));
        }
        let ask = Ask::Apply {
            siblings: canonical(states().cloned().collect()),
            operations: Vec::new(),
        };
        let answer = self.guests.ask(resolver, ask).await;
        check_available(&answer)?;
        Err(overfull(&match answer {
            Answer::Applied { state, .. } => match state.map_or(0, |state| state.len()) {
                0..=PUT_STATE_BYTES_MAX => return Ok(()),
                bytes => format!("its state would have {bytes} bytes"),
            },
            Answer::Failed(failure) => format!("its siblings could not be merged ({failure})"),
            _ => "its siblings were not merged in time".to_owned(),
        }))
    }
}
