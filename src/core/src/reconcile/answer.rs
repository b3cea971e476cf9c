//! What a guest can answer.
//!
//! Data only; `verdict` and the coordinators check an answer before they use it.

pub use super::failure::GuestFailure;

use super::update::{StateView, TypeRefusal, UpdateEffect, UpdateOutcome};
use crate::limits::GUEST_TEXT_BYTES_MAX;
use bytes::Bytes;

/// Begins a data type's reason for keeping states that contradict each other, and so will never merge.
const INCOMPATIBLE: &str = "incompatible: ";

/// A resolver's answer, not yet checked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resolution {
    Merged(Bytes),
    Deleted,
    /// Index in the list of siblings that it was given.
    Pick(u32),
    KeepSiblings(String),
}

impl Resolution {
    /// Why the siblings will never merge, if the resolver says so.
    pub fn incompatibility(&self) -> Option<&str> {
        match self {
            Self::KeepSiblings(reason) => reason.strip_prefix(INCOMPATIBLE),
            _ => None,
        }
    }
}

/// A validator's verdict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judgement {
    Accepted,
    Refused { code: String, message: String },
}

/// What came back for a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Resolved {
        resolution: Resolution,
        fuel: u64,
    },
    Judged {
        judgement: Judgement,
        fuel: u64,
    },
    /// If the siblings cannot be resolved or the state cannot be shown, the answer is `Failed` instead.
    Applied {
        /// The siblings merged with all accepted operations; none if there were neither.
        state: Option<Bytes>,
        /// If operations have changed a `state` that is too large for a value: values that merge to it.
        parts: Vec<Bytes>,
        /// Of `state`, unless there are operations and none of them wants it.
        view: Option<StateView>,
        /// Of the operations in their order, as many as fit in one call, and at least one.
        outcomes: Vec<UpdateOutcome>,
        /// One for each outcome.
        effects: Vec<UpdateEffect>,
        fuel: u64,
    },
    /// A refusal means that the bytes are not a state of this type.
    Viewed {
        view: Result<StateView, TypeRefusal>,
        fuel: u64,
    },
    Failed(GuestFailure),
}

impl Answer {
    /// The fuel of a call that did not fail.
    pub fn fuel(&self) -> Option<u64> {
        match self {
            Self::Resolved { fuel, .. }
            | Self::Judged { fuel, .. }
            | Self::Applied { fuel, .. }
            | Self::Viewed { fuel, .. } => Some(*fuel),
            Self::Failed(_) => None,
        }
    }
}

/// A guest's message, truncated for display.
pub fn shown(text: &str) -> String {
    let mut end = text.len().min(GUEST_TEXT_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}
