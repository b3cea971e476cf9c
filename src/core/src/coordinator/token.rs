//! The token that lets a client repeat a write at any node (`docs/design-tokens.md`).
//!
//! Not in the paper. A token names the three processes that decide which of its attempts is stored. A node that has restarted is
//! another process, and a change of owners leaves the names as they are, so no clock and no stored state is needed for safety.
//!
//! Invariant: all attempts with one token have the same deciders.

use crate::codec::{DecodeError, Reader, Writer};
use crate::names::Key;
use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// Any two pairs among so many overlap.
pub const DECIDERS: usize = 3;
const TOKEN_BYTES: usize = 8 * (2 + DECIDERS);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteToken {
    /// Orders the tokens that a node forgets. A wrong time only makes the token unusable.
    pub at_ms: u64,
    pub nonce: u64,
    /// The processes of the key's first primaries. No process is called 0.
    pub deciders: [u64; DECIDERS],
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the write token has {0} bytes instead of {TOKEN_BYTES}; get one from `Kv.IssueWriteToken`, and pass it unchanged"
)]
pub struct TokenLengthError(pub usize);

/// One attempt's use of a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenUse {
    pub token: WriteToken,
    /// No earlier attempt can be stored, so a refusal need not spend the token.
    pub is_sole: bool,
    /// How often this attempt has started over at this node.
    pub tries: u8,
}

/// A token for one key, as nodes remember it. The oldest is the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenId {
    pub at_ms: u64,
    pub hash: u64,
}

impl WriteToken {
    pub fn encode(&self) -> Bytes {
        let numbers = [self.at_ms, self.nonce].into_iter().chain(self.deciders);
        let mut bytes = Vec::with_capacity(TOKEN_BYTES);
        bytes.extend(numbers.flat_map(u64::to_be_bytes));
        bytes.into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, TokenLengthError> {
        let (&[at_ms, nonce, first, second, third], []) = bytes.as_chunks() else {
            return Err(TokenLengthError(bytes.len()));
        };
        Ok(Self {
            at_ms: u64::from_be_bytes(at_ms),
            nonce: u64::from_be_bytes(nonce),
            deciders: [first, second, third].map(u64::from_be_bytes),
        })
    }

    pub fn id(&self, key: &Key) -> TokenId {
        let bucket = xxh3_64(key.bucket().plain().as_bytes());
        TokenId {
            at_ms: self.at_ms,
            hash: xxh3_64_with_seed(key.bytes(), bucket) ^ self.nonce,
        }
    }
}

impl TokenId {
    pub fn encode(self, writer: &mut Writer) {
        writer.number(self.at_ms);
        writer.fixed(self.hash);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            at_ms: reader.number()?,
            hash: reader.fixed()?,
        })
    }
}

impl TokenUse {
    pub fn new(token: WriteToken, is_sole: bool) -> Self {
        Self {
            token,
            is_sole,
            tries: 0,
        }
    }

    /// From the fields of a request; none if it has no token.
    pub fn decode(token: &[u8], is_sole: bool) -> Result<Option<Self>, TokenLengthError> {
        let token = (!token.is_empty()).then(|| WriteToken::decode(token));
        Ok(token.transpose()?.map(|token| Self::new(token, is_sole)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_is_five_big_endian_numbers() {
        let token = WriteToken {
            at_ms: 1,
            nonce: 2,
            deciders: [3, 4, 5],
        };
        let bytes = [1, 2, 3, 4, 5].map(|last| [0, 0, 0, 0, 0, 0, 0, last]);
        assert_eq!(token.encode(), bytes.as_flattened());
        assert_eq!(WriteToken::decode(&token.encode()), Ok(token));
        for length in [0, 32, 39, 41, 48] {
            let decoded = WriteToken::decode(&vec![1; length]);
            assert_eq!(decoded, Err(TokenLengthError(length)));
        }
    }
}
