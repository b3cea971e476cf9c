//! What a version remembers of the requests behind it: marks, receipts and a checkpoint.
//!
//! Not in the paper. Only the coordinators of reads and writes use it; `Object::sync`, resolvers and clients never do.
//!
//! Invariant: a mark is true of the value that carries it. Dropping one is always safe.

use super::dot::{Actor, Dot, Incarnation};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::writes::{MARKS_MAX, RECEIPT_AGE_MS_MAX, RECEIPTS_MAX};
use std::cmp::Reverse;
use std::sync::Arc;

/// The cluster version from which writes are ordered, and versions may have a trail.
pub const ORDERED_WRITES_SINCE: u32 = 6;

/// The optional part of a version that operations and request ids need.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Trail {
    /// The value holds every operation of each dot's actor up to that dot. The latest writer comes first.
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

/// No process has this actor. Its mark holds the time at which a typed key began, counted down from `BIRTH_ORIGIN_MS`. Release
/// 0.2.0 passes on the highest mark of each actor from live values only, which is what this time needs too.
const BIRTH: Actor = Actor {
    incarnation: Incarnation(0),
    epoch: 0,
};
const BIRTH_ORIGIN_MS: u64 = 1 << 48;

const NO_CHECKPOINT: u8 = 0;
const CHECKPOINT: u8 = 1;
const CHECKPOINT_WITH_ENTRY: u8 = 2;

impl Trail {
    /// The trail of a value whose key began at this wall-clock time; 0: unknown.
    pub fn since(since_ms: u64) -> Self {
        let birth = (1..BIRTH_ORIGIN_MS).contains(&since_ms).then(|| Dot {
            actor: BIRTH,
            counter: BIRTH_ORIGIN_MS - since_ms,
        });
        Self {
            marks: Vec::from_iter(birth),
            ..Self::default()
        }
    }

    pub fn since_ms(&self) -> u64 {
        let birth = self.marks.iter().find(|mark| mark.actor == BIRTH);
        birth.map_or(0, |birth| BIRTH_ORIGIN_MS.saturating_sub(birth.counter))
    }

    /// The trail of a merged value, given the marks of all values in it.
    pub fn from_marks<'a>(since_ms: u64, marks: impl Iterator<Item = &'a Dot>) -> Self {
        let mut trail = Self::since(since_ms);
        for mark in marks.filter(|mark| mark.actor != BIRTH) {
            let known = trail.marks.iter().position(|dot| dot.actor == mark.actor);
            match known {
                Some(index) => trail.marks[index] = trail.marks[index].max(*mark),
                None if trail.marks.len() < MARKS_MAX => trail.marks.push(*mark),
                None => {}
            }
        }
        trail
    }

    /// The form in which a version holds it: none if it is empty.
    pub fn shared(self) -> Option<Arc<Self>> {
        (self != Self::default()).then(|| Arc::new(self))
    }

    /// Notes that the value is stored under `dot`. It holds all of that actor's operations if this write has the first ones, or
    /// if it held them all before.
    pub fn mark(&mut self, dot: Dot) {
        let follows = |mark: &Dot| mark.actor == dot.actor && mark.counter == dot.counter - 1;
        if self.checkpoint.is_some() || self.marks.iter().any(follows) {
            self.marks.retain(|mark| mark.actor != dot.actor);
            let has_birth = self.marks.first().is_some_and(|mark| mark.actor == BIRTH);
            self.marks.insert(usize::from(has_birth), dot);
            self.marks.truncate(MARKS_MAX);
        }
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
            writer.fixed(receipt.tag.id);
            writer.number(u64::from(receipt.tag.content));
            receipt.dot.encode(writer);
            writer.number(receipt.at_ms);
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
            trail.receipts.push(Receipt {
                tag: RequestTag {
                    id: reader.fixed()?,
                    content: reader.number_max("a receipt's hash", u32::MAX as usize)? as u32,
                },
                dot: Dot::decode(reader)?,
                at_ms: reader.number()?,
            });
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
