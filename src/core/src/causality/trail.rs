//! What a version remembers of the requests behind it: marks, receipts and a checkpoint.
//!
//! Not in the paper. Resolvers and clients never see it, and `Object::sync` only looks for the `notes` of a stand-in.

use super::dot::Dot;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::writes::{MARKS_MAX, RECEIPT_AGE_MS_MAX, RECEIPTS_MAX};
use std::cmp::Reverse;
use std::sync::Arc;

/// The optional part of a version that operations and request ids need.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Trail {
    /// See `marks`.
    pub marks: Vec<Dot>,
    /// The latest first.
    pub receipts: Vec<Receipt>,
    /// Set exactly if operations computed the value.
    pub checkpoint: Option<StateCheckpoint>,
}

/// Hashes that recognise a repeated request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestTag {
    /// Of the key and the request id.
    pub id: u64,
    /// Of what the request writes, to tell a repetition from a reused id.
    pub content: u32,
}

/// A request that has been stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Receipt {
    pub tag: RequestTag,
    pub dot: Dot,
    /// Wall clock of its coordinator. It only decides which receipts are dropped first.
    pub at_ms: u64,
}

/// Where the merge log has an earlier state of a value that operations computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateCheckpoint {
    /// The dot of the log entry; none if the operations began on a key without a value.
    pub entry: Option<Dot>,
    pub at_ms: u64,
    /// The bucket's binding epoch in all operations since then.
    pub epoch: u64,
}

const NO_CHECKPOINT: u8 = 0;
const CHECKPOINT: u8 = 1;
const CHECKPOINT_WITH_ENTRY: u8 = 2;

impl RequestTag {
    pub fn encode(self, writer: &mut Writer) {
        writer.fixed(self.id);
        writer.number(u64::from(self.content));
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            id: reader.fixed()?,
            content: reader.number_max("a receipt's hash", u32::MAX as usize)? as u32,
        })
    }
}

impl Receipt {
    pub fn encode(self, writer: &mut Writer) {
        self.tag.encode(writer);
        self.dot.encode(writer);
        writer.number(self.at_ms);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            tag: RequestTag::decode(reader)?,
            dot: Dot::decode(reader)?,
            at_ms: reader.number()?,
        })
    }
}

impl Trail {
    /// The form in which a version holds it: none if it is empty.
    pub fn shared(self) -> Option<Arc<Self>> {
        (self != Self::default()).then(|| Arc::new(self))
    }

    /// Sets the receipts: those of the requests that are stored under `dot` now, and the latest of the earlier ones.
    pub fn set_receipts(
        &mut self,
        dot: Dot,
        requests: &[RequestTag],
        mut earlier: Vec<Receipt>,
        wall_ms: u64,
    ) {
        earlier.retain(|receipt| wall_ms.saturating_sub(receipt.at_ms) <= RECEIPT_AGE_MS_MAX);
        earlier.sort_by_key(|receipt| Reverse((receipt.at_ms, receipt.dot, receipt.tag)));
        earlier.dedup();
        let new = requests.iter().map(|&tag| Receipt {
            tag,
            dot,
            at_ms: wall_ms,
        });
        self.receipts = new.chain(earlier).take(RECEIPTS_MAX).collect();
    }

    /// Bytes in memory, roughly; no fewer than when it is encoded.
    pub fn size_bytes(&self) -> usize {
        96 + 32 * self.marks.len() + 56 * self.receipts.len()
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.number(self.marks.len() as u64);
        for mark in &self.marks {
            mark.encode(writer);
        }
        writer.number(self.receipts.len() as u64);
        for receipt in &self.receipts {
            receipt.encode(writer);
        }
        let Some(checkpoint) = self.checkpoint else {
            return writer.byte(NO_CHECKPOINT);
        };
        match checkpoint.entry {
            None => writer.byte(CHECKPOINT),
            Some(entry) => {
                writer.byte(CHECKPOINT_WITH_ENTRY);
                entry.encode(writer);
            }
        }
        writer.number(checkpoint.at_ms);
        writer.number(checkpoint.epoch);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut trail = Self::default();
        for _ in 0..reader.number_max("marks", MARKS_MAX)? {
            trail.marks.push(Dot::decode(reader)?);
        }
        let receipts = reader.number_max("receipts", RECEIPTS_MAX)?;
        trail.receipts.reserve_exact(receipts);
        for _ in 0..receipts {
            trail.receipts.push(Receipt::decode(reader)?);
        }
        let entry = match reader.byte()? {
            NO_CHECKPOINT => return Ok(trail),
            CHECKPOINT => None,
            CHECKPOINT_WITH_ENTRY => Some(Dot::decode(reader)?),
            _ => return Err(DecodeError::Malformed("a checkpoint")),
        };
        trail.checkpoint = Some(StateCheckpoint {
            entry,
            at_ms: reader.number()?,
            epoch: reader.number()?,
        });
        Ok(trail)
    }
}
