//! Reads the segments and messages of sled 0.34's log file, without sled.
//!
//! Follows `pagecache/logger.rs` and `serialization.rs` of that crate. Does not interpret the content of a message.
//!
//! Invariant: any bytes give an answer, never a panic; a message is returned only if its checksum holds.

use super::extent::SEGMENT_BYTES;

pub const SEGMENT_HEADER_BYTES: usize = 20;
/// sled starts no message after this offset of a segment, and may end the segment here.
pub const LAST_MESSAGE_OFFSET: usize = SEGMENT_BYTES - 32;
/// The checksum in front of a message.
const CRC_BYTES: usize = 4;
/// Unused space is zeroed, and is skipped in steps of this size.
const ZEROES: [u8; 512] = [0; 512];

/// The start of a segment. Segments are numbered in the order of the log, and lie anywhere in the file.
#[derive(Debug, Clone, Copy)]
pub struct SegmentHeader {
    pub number: u64,
    /// All segments before this one were completely on the disk when the header was written.
    pub stable_before: u64,
}

/// What a message does to its page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// Replaces or frees the page: earlier messages about it no longer matter.
    Replace(u64),
    /// Adds a change to the page.
    Link(u64),
    /// Ends the segment.
    Cap,
    Other,
}

#[derive(Debug, Clone, Copy)]
pub struct LogMessage {
    pub kind: MessageKind,
    /// The number of the segment that it was written for. A reused segment still holds messages of its earlier use.
    pub segment: u64,
    pub start: usize,
    pub end: usize,
}

impl SegmentHeader {
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (crc, fields) = bytes.get(..SEGMENT_HEADER_BYTES)?.split_first_chunk()?;
        if !u32::from_le_bytes(*crc) != crc32fast::hash(fields) {
            return None;
        }
        let segment_of = |field: &[u8]| {
            let position = i64::from_le_bytes(field.try_into().ok()?) ^ i64::MAX;
            Some(u64::try_from(position).unwrap_or(0) / SEGMENT_BYTES as u64)
        };
        Some(Self {
            number: segment_of(&fields[..8])?,
            stable_before: segment_of(&fields[8..])?,
        })
    }
}

/// All intact messages in the bytes of a segment, also those behind damage. Messages that name a segment above `segment_max`
/// are not considered, which saves most checksums while it searches.
pub fn messages(bytes: &[u8], segment_max: u64) -> impl Iterator<Item = LogMessage> {
    let mut offset = SEGMENT_HEADER_BYTES;
    std::iter::from_fn(move || {
        while offset < bytes.len() && offset <= LAST_MESSAGE_OFFSET {
            if let Some(message) = message_at(bytes, offset, segment_max) {
                offset = message.end;
                return Some(message);
            }
            // The byte after a message's checksum is never zero.
            let rest = bytes.get(offset + CRC_BYTES..)?;
            offset += if rest.starts_with(&ZEROES) {
                ZEROES.len()
            } else {
                1
            };
        }
        None
    })
}

fn message_at(bytes: &[u8], start: usize, segment_max: u64) -> Option<LogMessage> {
    let (crc, header) = bytes[start..].split_first_chunk::<CRC_BYTES>()?;
    let (&tag, mut rest) = header.split_first()?;
    if !(1..=11).contains(&tag) {
        return None;
    }
    let length = usize::try_from(varint(&mut rest)?).ok()?;
    let segment = varint(&mut rest).filter(|segment| *segment <= segment_max)?;
    let page = varint(&mut rest)?;
    let header = &header[..header.len() - rest.len()];
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(rest.get(..length)?);
    hasher.update(header);
    (!hasher.finalize() == u32::from_le_bytes(*crc)).then(|| LogMessage {
        kind: match tag {
            2 => MessageKind::Cap,
            4..=9 => MessageKind::Replace(page),
            10 | 11 => MessageKind::Link(page),
            _ => MessageKind::Other,
        },
        segment,
        start,
        end: start + CRC_BYTES + header.len() + length,
    })
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let (&first, rest) = bytes.split_first()?;
    let width = match first {
        0..=240 => 0,
        241..=248 => 1,
        _ => usize::from(first) - 247,
    };
    let (more, rest) = rest.split_at_checked(width)?;
    *bytes = rest;
    let first = u64::from(first);
    Some(match *more {
        [] => first,
        [low] => 240 + 256 * (first - 241) + u64::from(low),
        [high, low] => 2288 + u64::from(u16::from_be_bytes([high, low])),
        _ => {
            let mut number = [0; 8];
            number[..width].copy_from_slice(more);
            u64::from_le_bytes(number)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_bytes_are_an_answer_not_a_panic(bytes: Vec<u8>) {
            SegmentHeader::decode(&bytes);
            prop_assert!(messages(&bytes, u64::MAX).all(|message| message.end <= bytes.len()));
        }
    }
}
