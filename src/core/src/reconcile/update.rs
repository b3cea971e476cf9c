//! Operations on the state of a data type, and what becomes of each.
//!
//! These are the records of `wit/updater-v1`. The sandbox makes the calls; the coordinator chooses the writers.
//!
//! Invariant: an operation that is not accepted leaves no trace in the state.

use super::failure::GuestFailure;
use crate::bucket::allowance::input_bytes;
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::resolving::{UPDATE_BATCH_BYTES, UPDATES_PER_CALL_MAX};
use bytes::Bytes;

/// One operation with its writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    pub operation: Bytes,
    pub by: UpdateWriter,
    pub view: WantedView,
}

/// The view that is computed for the sake of one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WantedView {
    None = 0,
    /// The one after all operations of the call.
    Last = 1,
    /// That, and its own in an [`UpdateEffect`].
    Own = 2,
}

impl Update {
    pub fn new(operation: Bytes, by: UpdateWriter) -> Self {
        Self {
            operation,
            by,
            view: WantedView::Last,
        }
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.operation);
        writer.bytes(self.by.actor.as_bytes());
        writer.number(self.by.counter);
        writer.number(self.by.now_ms);
        writer.byte(self.view as u8);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            operation: reader.bytes("an operation", VALUE_BYTES_MAX)?,
            by: UpdateWriter {
                actor: reader.text("an operation's actor", VALUE_BYTES_MAX)?,
                counter: reader.number()?,
                now_ms: reader.number()?,
            },
            view: match reader.byte()? {
                0 => WantedView::None,
                1 => WantedView::Last,
                2 => WantedView::Own,
                _ => return Err(DecodeError::Malformed("an operation's view")),
            },
        })
    }
}

/// Who applies an operation. The pair of `actor` and `counter` names one operation for ever.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateWriter {
    /// Short ASCII text. A state that holds an operation of this actor holds all its earlier ones.
    pub actor: String,
    /// At least 1, and greater than in the actor's earlier operations. Nodes give 1 only to those that a retry may repeat.
    pub counter: u64,
    pub now_ms: u64,
}

/// What became of one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UpdateOutcome {
    /// It is part of the new state. `needs_latest`: it should have seen other actors' earlier operations.
    Accepted { needs_latest: bool },
    /// The plugin does not accept it.
    Refused(TypeRefusal),
    /// The state would have grown beyond `limits.output_bytes` of the question's binding, and the operation is no removal.
    Full { bytes: usize, limit: usize },
    /// The plugin trapped, ran out of fuel or gave an unusable answer on this operation.
    Failed(GuestFailure),
}

/// What the caller of an operation is told besides its outcome.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum UpdateEffect {
    #[default]
    NotShown,
    Shown {
        view: StateView,
        is_changed: bool,
    },
    /// The state already held this writer's operation.
    Repeated,
}

/// Why a data type does not accept an operation or a state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct TypeRefusal {
    pub code: String,
    pub message: String,
}

/// What a reader sees of a state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateView {
    pub value: Bytes,
    pub content_type: String,
}

/// How many operations to put into one question. Each passes over the whole state, so a large state gets fewer.
pub fn updates_per_call(siblings: &[Version]) -> usize {
    (UPDATE_BATCH_BYTES / input_bytes(siblings).max(1)).clamp(1, UPDATES_PER_CALL_MAX)
}
