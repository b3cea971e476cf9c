//! The changes of a node's copies, and positions among them, in protobuf.
//!
//! Not in the paper. Holds no changes and follows none.
//!
//! Invariant: any bytes decode to a position or to an error; a position that decodes may still be of another
//! node or another life, which is for the feed to see.

use crate::proto::v1 as proto;
use bytes::Bytes;
use proto::watch_response::Event;
use rejoin_core::bucket::read_policy::ReadPolicy;
use rejoin_core::codec::{DecodeError, Reader, Writer};
use rejoin_core::limits::WATCH_POSITION_BYTES_MAX;
use rejoin_core::replica::change::KeyChange;

const FORMAT: u8 = 2;
/// Says nothing of the bucket. It was given out by the process before an upgrade, so a resync answers it anyway.
const FORMAT_WITHOUT_READING: u8 = 1;
/// More than any node has.
const SHARDS_MAX: usize = 64;

/// How far a watcher is.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Position {
    /// The bucket as it was then; none in a position of format 1.
    pub reading: Option<ReadPolicy>,
    /// Per life of a shard, how many changes the watcher was told.
    pub counts: Vec<(u64, u64)>,
}

/// Why a position was refused. Watching without one works.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PositionError {
    #[error("the position has {found} bytes, the limit is {WATCH_POSITION_BYTES_MAX}")]
    TooLong { found: usize },
    #[error("the position {0}; pass the bytes of an event unchanged, or none")]
    Decode(#[from] DecodeError),
}

/// What a watcher is told next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchItem {
    Reached,
    Changed(KeyChange),
    Resync,
}

impl Position {
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(20 + self.counts.len() * 18);
        match self.reading {
            Some(ReadPolicy { generation, policy }) => {
                writer.byte(FORMAT);
                writer.number(generation);
                writer.fixed(policy);
            }
            None => writer.byte(FORMAT_WITHOUT_READING),
        }
        writer.number(self.counts.len() as u64);
        for (life, count) in &self.counts {
            writer.fixed(*life);
            writer.number(*count);
        }
        writer.finish()
    }

    /// No bytes are the position of somebody who has not watched before.
    pub fn decode(bytes: Bytes) -> Result<Option<Self>, PositionError> {
        if bytes.is_empty() {
            return Ok(None);
        }
        if bytes.len() > WATCH_POSITION_BYTES_MAX {
            return Err(PositionError::TooLong { found: bytes.len() });
        }
        let mut reader = Reader::new(bytes);
        let reading = match reader.byte()? {
            FORMAT => Some(ReadPolicy {
                generation: reader.number()?,
                policy: reader.fixed()?,
            }),
            FORMAT_WITHOUT_READING => None,
            found => {
                let known = FORMAT;
                return Err(DecodeError::Format { found, known }.into());
            }
        };
        let shards = reader.number_max("shards of a position", SHARDS_MAX)?;
        let mut counts = Vec::new();
        for _ in 0..shards {
            counts.push((reader.fixed()?, reader.number()?));
        }
        reader.finish()?;
        Ok(Some(Self { reading, counts }))
    }
}

/// One event as it travels at this time of the wall clock.
pub fn encode(told: WatchItem, position: &Position, wall_ms: u64) -> proto::WatchResponse {
    proto::WatchResponse {
        position: position.encode(),
        event: Some(match told {
            WatchItem::Reached => Event::Reached(proto::Reached {}),
            WatchItem::Resync => Event::Resync(proto::Resync {}),
            WatchItem::Changed(change) => Event::Changed(encode_change(&change, wall_ms)),
        }),
    }
}

fn encode_change(change: &KeyChange, wall_ms: u64) -> proto::Changed {
    let dots_if = |is_named: bool| {
        change
            .dots
            .iter()
            .filter(|_| is_named)
            .map(ToString::to_string)
            .collect()
    };
    proto::Changed {
        key: change.key.bytes().clone(),
        dots: dots_if(change.is_settled),
        unsettled_dots: dots_if(!change.is_settled),
        standing: change.standing as u32,
        is_live: change.is_live(wall_ms),
        live_until_ms: change.expires_at_ms(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_longest_position_fits_its_bound() {
        let longest = Position {
            reading: Some(ReadPolicy {
                generation: u64::MAX,
                policy: u64::MAX,
            }),
            counts: vec![(u64::MAX, u64::MAX); SHARDS_MAX],
        };
        let longest = longest.encode();
        assert!(longest.len() <= WATCH_POSITION_BYTES_MAX);
        assert!(Position::decode(longest).is_ok());
    }

    proptest! {
        #[test]
        fn a_position_comes_back_as_it_was(
            reading: Option<(u64, u64)>,
            counts: Vec<(u64, u64)>,
        ) {
            let position = Position {
                reading: reading.map(|(generation, policy)| ReadPolicy { generation, policy }),
                counts: counts.into_iter().take(SHARDS_MAX).collect(),
            };
            prop_assert_eq!(Position::decode(position.encode()), Ok(Some(position)));
        }

        #[test]
        fn any_bytes_are_a_position_or_an_error(bytes: Vec<u8>) {
            if let Ok(Some(position)) = Position::decode(bytes.clone().into()) {
                prop_assert_eq!(position.encode(), bytes);
            }
        }
    }
}
