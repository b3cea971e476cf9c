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
use crate::limits::writes::REQUEST_ID_BYTES_MAX;
use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

/// One operation with its writer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Update {
    pub operation: Bytes,
    pub by: UpdateWriter,
    pub view: WantedView,
    /// If set, `by` is the exact writer of this id and the operation's bytes. Unless the state knows that writer, the one for the
    /// operation's canonical JSON takes its place.
    pub request_id: Option<Bytes>,
}

/// Added to the byte of the view.
const HAS_REQUEST_ID: u8 = 128;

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
            request_id: None,
        }
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.operation);
        writer.bytes(self.by.actor.as_bytes());
        writer.number(self.by.counter);
        writer.number(self.by.now_ms);
        let Some(request_id) = &self.request_id else {
            return writer.byte(self.view as u8);
        };
        writer.byte(self.view as u8 | HAS_REQUEST_ID);
        writer.bytes(request_id);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let operation = reader.bytes("an operation", VALUE_BYTES_MAX)?;
        let by = UpdateWriter {
            actor: reader.text("an operation's actor", VALUE_BYTES_MAX)?,
            counter: reader.number()?,
            now_ms: reader.number()?,
        };
        let tag = reader.byte()?;
        Ok(Self {
            operation,
            by,
            request_id: (tag & HAS_REQUEST_ID != 0)
                .then(|| reader.bytes("a request id", REQUEST_ID_BYTES_MAX))
                .transpose()?,
            view: match tag & !HAS_REQUEST_ID {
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
        /// The view before it.
        earlier: Option<Bytes>,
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

/// 96 bits of a hash, the same at every coordinator. It includes the operation: under an id that is reused after its receipt is
/// gone, the plugin would take another operation for a retry, and drop it. States hold these names, so the hash must
/// never change.
pub fn exact_actor(request_id: &[u8], operation: &[u8]) -> String {
    let mut hasher = Xxh3::new();
    hasher.update(&(request_id.len() as u64).to_be_bytes());
    hasher.update(request_id);
    hasher.update(operation);
    format!("{:024x}", hasher.digest128() >> 32)
}
