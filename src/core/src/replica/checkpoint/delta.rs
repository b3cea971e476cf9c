//! What one write changes in the trees, counts and conflicts of its partition.
//!
//! Invariant: a delta can be replayed without reading its record.

use crate::bucket::activation::Retention;
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::names::Key;
use crate::replica::usage::Usage;

/// The change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delta {
    pub key: Key,
    pub change: RecordChange,
    /// None if the bucket has no merge log in this partition.
    pub merges: Option<MergeLogState>,
}

/// The default changes nothing, for a key without a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RecordChange {
    /// What the trees count for the key, before and after.
    pub numbers: [u128; 2],
    pub usage: [Usage; 2],
    /// The `rival_values` that are now stored.
    pub values: usize,
}

/// The merge logs of the key's bucket at the time of the write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MergeLogState {
    /// The [`counted_limits`] under which the numbers were computed.
    pub limits: [u64; 2],
    /// The write has stored no older entry.
    pub oldest_ms: u64,
}

impl Delta {
    pub fn write(&self, writer: &mut Writer) {
        writer.key(&self.key);
        for number in self.change.numbers {
            writer.byte((number != 0).into());
            if number != 0 {
                writer.hash(number);
            }
        }
        for usage in self.change.usage {
            usage.write(writer);
        }
        writer.number(self.change.values as u64);
        if let Some(merges) = self.merges {
            for number in [merges.limits[0], merges.limits[1], merges.oldest_ms] {
                writer.number(number);
            }
        }
    }

    /// Reads to the end.
    pub fn read(mut reader: Reader) -> Result<Self, DecodeError> {
        let key = reader.key()?;
        let change = RecordChange {
            numbers: [read_number(&mut reader)?, read_number(&mut reader)?],
            usage: [Usage::read(&mut reader)?, Usage::read(&mut reader)?],
            values: reader.number()? as usize,
        };
        let merges = match reader.remaining() {
            0 => None,
            _ => Some(MergeLogState {
                limits: [reader.number()?, reader.number()?],
                oldest_ms: reader.number()?,
            }),
        };
        reader.finish()?;
        Ok(Self {
            key,
            change,
            merges,
        })
    }
}

impl RecordChange {
    pub fn removal(before: u128, usage: Usage) -> Self {
        Self {
            numbers: [before, 0],
            usage: [usage, Usage::default()],
            values: 0,
        }
    }

    /// A change that leaves the object's values alone.
    pub fn of_numbers(numbers: [u128; 2], object: &Object) -> Self {
        Self {
            numbers,
            usage: [Usage::default(); 2],
            values: object.rival_values(),
        }
    }
}

/// The part of a retention that decides which merges the trees count.
pub fn counted_limits(retention: Retention) -> [u64; 2] {
    [retention.merges as u64, retention.bytes as u64]
}

fn read_number(reader: &mut Reader) -> Result<u128, DecodeError> {
    match reader.byte()? {
        0 => Ok(0),
        _ => reader.hash(),
    }
}
