//! The condition of a write, and its comparison with what a key holds (`docs/conditions.md`).
//!
//! Not in the paper. Knows nothing of who compares, or of what keeps other writes out meanwhile.
//!
//! Invariant: the context of a get that has seen all versions fulfils `IfContext`, so a writer that lost can always try again.

use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::limits::writes::CONDITION_DOTS_MAX;

/// What has to be true of a key for a write to be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteCondition {
    /// It has no live value.
    IfAbsent,
    /// It reads as it did when the write's context was made.
    IfContext,
    /// It has a live value.
    IfPresent,
}

/// A condition that does not hold.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ConditionFailure {
    pub message: String,
    /// The key's live values.
    pub live: usize,
    /// Some of the versions in the way, separated by commas.
    pub dots: String,
}

impl WriteCondition {
    /// Returns the context to write with, which covers all of `object`.
    pub fn check(
        self,
        seen: &Context,
        object: &Object,
        wall_ms: u64,
    ) -> Result<Context, ConditionFailure> {
        let live = object.live(wall_ms).count();
        let is_unseen = |dot: Dot| seen.count_of(dot.actor) < dot.counter;
        let is_in_the_way = |(dot, version): &(Dot, &Version)| match self {
            Self::IfAbsent => version.is_live(wall_ms),
            Self::IfContext if live > 0 => version.is_live(wall_ms) && is_unseen(*dot),
            Self::IfContext if seen.saw_no_value || seen.is_empty() => false,
            Self::IfContext => is_unseen(*dot) || version.is_expired(wall_ms),
            Self::IfPresent => false,
        };
        let blocking: Vec<Dot> = object
            .versions()
            .filter(is_in_the_way)
            .map(|(dot, _)| dot)
            .collect();
        let is_missing = match self {
            Self::IfAbsent => false,
            // What the writer saw was deleted or has expired, and has been collected since.
            Self::IfContext => object.is_empty() && !seen.is_empty() && !seen.saw_no_value,
            Self::IfPresent => live == 0,
        };
        if is_missing || !blocking.is_empty() {
            return Err(self.failure(live, &blocking));
        }
        let mut context = seen.clone();
        context.join(&object.context());
        Ok(context)
    }

    pub(super) fn failure(self, live: usize, blocking: &[Dot]) -> ConditionFailure {
        let shown = blocking.iter().take(CONDITION_DOTS_MAX);
        let dots = shown.map(Dot::to_string).collect::<Vec<_>>().join(",");
        let why = match self {
            Self::IfAbsent => "the key has a value already; get it to see what it is",
            Self::IfContext if live > 0 => {
                "the key has changed since it was read; get it again, and use the new context"
            }
            Self::IfContext => {
                "the value was deleted or has expired since it was read; get the key again"
            }
            Self::IfPresent => "the key has no value",
        };
        ConditionFailure {
            message: format!("nothing was stored: {why}"),
            live,
            dots,
        }
    }
}
