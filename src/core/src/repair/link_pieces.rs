//! The pieces of large messages, as the two ends of one stream remember them.
//!
//! On a narrow link, a message is cut where its content says. So the same values give the same pieces in a put, its hint, a repair
//! and a later version of the key, and cross the link once.
//!
//! Invariant: the receiver holds each piece from when it is sent until the sender releases it. A piece alone changes nothing.

use crate::limits::PEER_MESSAGE_BYTES_MAX;
use crate::limits::links::{PIECE_BYTES_MAX, PIECE_BYTES_MIN, PIECES_HELD_BYTES_MAX};
use crate::names::Digest;
use bytes::Bytes;
use std::collections::BTreeMap;

/// A part of an encoded message, with its number in the stream.
pub type Piece = (u64, Bytes);

/// The sender's end.
#[derive(Debug, Default)]
pub struct SentPieces {
    pieces: BTreeMap<u64, KnownPiece>,
    by_content: BTreeMap<Digest, u64>,
    last_id: u64,
    held_bytes: usize,
    released: Vec<u64>,
}

#[derive(Debug, Default)]
struct KnownPiece {
    digest: Option<Digest>,
    uses: usize,
    /// 0 until it is sent.
    sent_bytes: usize,
}

impl SentPieces {
    /// Cuts a message into pieces, which stay known until `release`. Without a hash function, they are shared with no other message.
    pub fn cut(&mut self, mut message: Bytes, hash: Option<fn(&[u8]) -> Digest>) -> Vec<Piece> {
        let mut pieces = Vec::new();
        while !message.is_empty() {
            let longest = &message[..message.len().min(PIECE_BYTES_MAX)];
            let length = hash
                .and_then(|_| boundary(longest))
                .unwrap_or(longest.len());
            let bytes = message.split_to(length);
            let digest = hash.map(|hash| hash(&bytes));
            self.last_id += 1;
            let id = match digest {
                Some(digest) => *self.by_content.entry(digest).or_insert(self.last_id),
                None => self.last_id,
            };
            let known = self.pieces.entry(id).or_default();
            known.digest = digest;
            known.uses += 1;
            pieces.push((id, bytes));
        }
        pieces
    }

    pub fn is_sent(&self, id: u64) -> bool {
        self.pieces
            .get(&id)
            .is_some_and(|known| known.sent_bytes > 0)
    }

    pub fn on_sent(&mut self, id: u64, bytes: usize) {
        if let Some(known) = self.pieces.get_mut(&id) {
            known.sent_bytes = bytes;
            self.held_bytes += bytes;
        }
    }

    /// The bytes that the receiver holds.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// One message no longer needs its pieces.
    pub fn release(&mut self, ids: &[u64]) {
        for id in ids {
            let Some(known) = self.pieces.get_mut(id) else {
                continue;
            };
            known.uses -= 1;
            if known.uses == 0 {
                if let Some(digest) = &known.digest {
                    self.by_content.remove(digest);
                }
                self.held_bytes -= known.sent_bytes;
                self.released.extend((known.sent_bytes > 0).then_some(*id));
                self.pieces.remove(id);
            }
        }
    }

    /// The pieces that the receiver can drop.
    pub fn take_released(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.released)
    }
}

/// The receiver's end.
#[derive(Debug, Default)]
pub struct ReceivedPieces {
    pieces: BTreeMap<u64, Vec<u8>>,
    held_bytes: usize,
}

/// The two ends disagree, so the stream has to end.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PieceError {
    #[error("the peer named piece {0}, which it has not sent")]
    Unknown(u64),
    #[error("the peer's pieces exceed {0} bytes")]
    TooLarge(usize),
}

impl ReceivedPieces {
    /// Copies the bytes, which would otherwise keep the whole buffer of their frame alive.
    pub fn insert(&mut self, id: u64, bytes: &[u8]) -> Result<(), PieceError> {
        self.release(id);
        if self.held_bytes + weight(bytes) > PIECES_HELD_BYTES_MAX {
            return Err(PieceError::TooLarge(PIECES_HELD_BYTES_MAX));
        }
        self.held_bytes += weight(bytes);
        self.pieces.insert(id, bytes.to_vec());
        Ok(())
    }

    /// The message that consists of these pieces.
    pub fn join(&self, ids: &[u64]) -> Result<Bytes, PieceError> {
        let mut parts: Vec<&[u8]> = Vec::new();
        let mut bytes = 0;
        for id in ids {
            let part = self.pieces.get(id).ok_or(PieceError::Unknown(*id))?;
            bytes += weight(part);
            if bytes > PEER_MESSAGE_BYTES_MAX {
                return Err(PieceError::TooLarge(PEER_MESSAGE_BYTES_MAX));
            }
            parts.push(part);
        }
        Ok(Bytes::from(parts.concat()))
    }

    pub fn release(&mut self, id: u64) {
        if let Some(bytes) = self.pieces.remove(&id) {
            self.held_bytes -= weight(&bytes);
        }
    }
}

/// Short pieces count for more, so that a bound on bytes is one on their number too.
fn weight(piece: &[u8]) -> usize {
    piece.len().max(PIECE_BYTES_MIN)
}

/// The first place after the shortest piece at which a rolling hash of the last 64 bytes is among its highest values.
fn boundary(bytes: &[u8]) -> Option<usize> {
    const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;
    const HIGH: u64 = u64::MAX - u64::MAX / PIECE_BYTES_MIN as u64;
    let mut hash = 0_u64;
    let offset = bytes.get(PIECE_BYTES_MIN..)?.iter().position(|byte| {
        hash = (hash << 1).wrapping_add(u64::from(*byte).wrapping_mul(SPREAD));
        hash >= HIGH
    })?;
    Some(PIECE_BYTES_MIN + offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receiver_refuses_unknown_pieces_and_messages_beyond_the_bound() {
        let mut received = ReceivedPieces::default();
        received.insert(1, b"ab").unwrap();
        assert_eq!(received.join(&[1, 1]), Ok(Bytes::from("abab")));
        let too_many = vec![1; PEER_MESSAGE_BYTES_MAX / PIECE_BYTES_MIN + 1];
        assert!(received.join(&too_many).is_err());
        received.release(1);
        assert_eq!(received.join(&[1]), Err(PieceError::Unknown(1)));
        let most = (PIECES_HELD_BYTES_MAX / PIECE_BYTES_MIN) as u64;
        assert_eq!(
            (0..=most).find(|id| received.insert(*id, b"").is_err()),
            Some(most)
        );
    }
}
