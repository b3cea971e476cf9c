//! Decides which token each attempt of a write has, and what follows its failure.
//!
//! A write is *settled* while none of its attempts is in flight or has an unknown outcome. Sends nothing, and reads no clock.
//!
//! Invariant: a write that is not settled keeps its token, and no failure ends it.

use crate::error::Error;
use crate::retry::{Judged, is_token_spent, is_token_unusable, judge_token_write};
use crate::write_token::AttemptToken;
use bytes::Bytes;
use tonic::Status;

/// What is known of the attempts of one write.
#[derive(Debug, Default)]
pub struct Settlement {
    /// That of the latest attempt, and so of all that are in flight.
    token: Option<Bytes>,
    /// The error of the first attempt with that token that may be stored.
    unknown: Option<Box<Error>>,
    omits_next_token: bool,
}

/// What follows the failure of an attempt with a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sequel {
    /// Nothing is stored, and attempts that are still in flight will store nothing.
    Settled,
    /// The same, and the node is asked again without a token.
    WithoutToken,
    /// An attempt may be stored, so the write goes on.
    Unsettled,
}

impl Settlement {
    /// The token of the next attempt, which joins `in_flight` others. `issue` makes a new one, if the write can have any.
    pub fn next_token(
        &mut self,
        in_flight: usize,
        issue: impl FnOnce() -> Option<Bytes>,
    ) -> Option<AttemptToken> {
        let is_sole = in_flight == 0 && !self.is_unknown();
        if is_sole {
            let is_omitted = std::mem::take(&mut self.omits_next_token);
            self.token = if is_omitted { None } else { issue() };
        }
        let bytes = self.token.clone()?;
        Some(AttemptToken { bytes, is_sole })
    }

    /// Whether the latest attempt has a token.
    pub fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Whether an attempt that has ended may be stored.
    pub fn is_unknown(&self) -> bool {
        self.unknown.is_some()
    }

    /// Judges an attempt with a token, which leaves `in_flight` others.
    pub fn on_failure(
        &mut self,
        node: &str,
        status: &Status,
        in_flight: usize,
    ) -> (Judged, Sequel) {
        let mut judged = judge_token_write(node, status);
        let is_spent = is_token_spent(status);
        if is_spent {
            self.unknown = None;
        } else if judged.error.may_be_stored() && !self.is_unknown() {
            self.unknown = Some(Box::new(judged.error.clone()));
        }
        let sequel = if !is_spent && (in_flight > 0 || self.is_unknown()) {
            Sequel::Unsettled
        } else if is_token_unusable(status) {
            self.omits_next_token = true;
            Sequel::WithoutToken
        } else {
            Sequel::Settled
        };
        judged.may_go_on |= sequel != Sequel::Settled;
        (judged, sequel)
    }

    /// The error of a write that ends unsettled.
    pub fn into_unknown(self) -> Option<Error> {
        self.unknown.map(|error| *error)
    }
}

/// A node's error. `token` is its metadata `write_token`, or empty.
#[cfg(test)]
pub fn node_error(code: tonic::Code, reason: &str, outcome: &str, token: &str) -> Status {
    use tonic_types::{ErrorDetails, StatusExt as _};
    let retry = if code == tonic::Code::ResourceExhausted {
        "later"
    } else {
        ""
    };
    let metadata: std::collections::HashMap<String, String> = [
        ("outcome", outcome),
        ("write_token", token),
        ("retry", retry),
    ]
    .into_iter()
    .filter(|(_, value)| !value.is_empty())
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .collect();
    let details = ErrorDetails::with_error_info(reason, "rejoin", metadata);
    Status::with_error_details(code, "why", details)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::Code;

    const FIRST: Bytes = Bytes::from_static(b"first");
    const SECOND: Bytes = Bytes::from_static(b"second");

    /// A write whose first attempt is in flight.
    fn started() -> Settlement {
        let mut write = Settlement::default();
        let token = write.next_token(0, || Some(FIRST)).unwrap();
        assert_eq!((token.bytes, token.is_sole), (FIRST, true));
        write
    }

    /// A write whose first attempt has an unknown outcome.
    fn broken() -> Settlement {
        let mut write = started();
        let (judged, sequel) = write.on_failure("n1", &Status::unavailable("broken"), 0);
        assert!(judged.may_go_on && judged.is_node_unwell);
        assert_eq!(sequel, Sequel::Unsettled);
        write
    }

    fn next(write: &mut Settlement, in_flight: usize) -> Option<(Bytes, bool)> {
        let token = write.next_token(in_flight, || Some(SECOND))?;
        Some((token.bytes, token.is_sole))
    }

    fn refusal(outcome: &str, token: &str) -> Status {
        node_error(Code::FailedPrecondition, "CONDITION_FAILED", outcome, token)
    }

    fn unusable(outcome: &str, token: &str) -> Status {
        node_error(Code::Unavailable, "TOKEN_UNUSABLE", outcome, token)
    }

    #[test]
    fn unsettled_write_keeps_its_token() {
        assert_eq!(next(&mut started(), 1), Some((FIRST, false)));
        assert_eq!(next(&mut broken(), 0), Some((FIRST, false)));
        let token = broken().next_token(0, || None);
        assert!(token.is_some(), "even if the ring no longer gives any");
    }

    #[test]
    fn spent_token_settles_the_write() {
        let mut write = broken();
        let status = node_error(Code::Unavailable, "NOT_STORED", "not-stored", "spent");
        let (judged, sequel) = write.on_failure("n2", &status, 1);
        assert!(judged.may_go_on && judged.error.is_retry_safe());
        assert_eq!(sequel, Sequel::Settled);
        assert_eq!(next(&mut write, 0), Some((SECOND, true)));
        assert_eq!(write.into_unknown(), None);

        let (judged, _) = broken().on_failure("n2", &refusal("not-stored", "spent"), 1);
        assert!(!judged.may_go_on && matches!(judged.error, Error::Refused { .. }));
    }

    #[test]
    fn unusable_token_is_left_out_once() {
        let mut write = started();
        let (judged, sequel) = write.on_failure("n1", &unusable("not-stored", ""), 0);
        assert!(judged.may_go_on && !judged.is_node_unwell);
        assert_eq!(sequel, Sequel::WithoutToken);
        assert_eq!(next(&mut write, 0), None);
        assert!(!write.has_token());
        assert_eq!(next(&mut write, 0), Some((SECOND, true)));
    }

    #[test]
    fn last_attempt_that_stores_nothing_settles_the_write() {
        for status in [refusal("not-stored", ""), refusal("unknown", "unused")] {
            let (judged, sequel) = started().on_failure("n1", &status, 0);
            assert!(!judged.may_go_on && matches!(judged.error, Error::Refused { .. }));
            assert_eq!(sequel, Sequel::Settled);
        }
    }

    #[test]
    fn nothing_else_ends_an_unsettled_write() {
        for status in [
            refusal("not-stored", ""),
            refusal("unknown", "unused"),
            unusable("not-stored", ""),
            unusable("unknown", "unused"),
        ] {
            for (mut write, in_flight) in [(started(), 1), (broken(), 0)] {
                let (judged, sequel) = write.on_failure("n2", &status, in_flight);
                assert!(judged.may_go_on, "{status:?}");
                assert_eq!(sequel, Sequel::Unsettled);
                assert_eq!(next(&mut write, in_flight), Some((FIRST, false)));
                assert_eq!(write.into_unknown().is_some(), in_flight == 0);
            }
        }
    }
}
