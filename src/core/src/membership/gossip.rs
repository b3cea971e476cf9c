//! Gossip messages about the cluster (Dynamo 4.8.1): hashes first, rows only where those differ.
//!
//! Whole catalogs are reconciled by merging, so it does not matter what is lost, repeated or out of order.
//! Decides nothing: `node` does.
//!
//! Invariant: each reply asks for less than the message that it answers, so an exchange between two differing nodes ends.

use super::opinions::Suspicion;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::operations::UNKNOWN_ROW_BYTES_MAX;
use crate::limits::{
    CATALOG_BYTES_MAX, CATALOG_MERGED_TIMES, SUSPECTS_MAX, TEXT_BYTES_MAX, TOKEN_BYTES_MAX,
};
use crate::metadata::facts::NodeFacts;
use crate::metadata::ledger::Ledger;
use crate::names::{JoinToken, NodeId};
use bytes::Bytes;
use std::sync::Arc;

const FORMAT: u8 = 1;

/// One message between two membership nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Gossip {
    /// The hash of the sender's catalog, and the nodes that the sender cannot reach.
    Digest {
        hash: u64,
        suspects: Vec<Suspicion>,
        /// Nothing is to be sent back.
        is_answer: bool,
    },
    /// Merge these rows: all of the sender's, or those that just changed.
    Rows {
        rows: Bytes,
        /// The hash of the sender's whole catalog.
        hash: u64,
        reply: Reply,
    },
    /// A request to join the cluster with this token.
    Knock { facts: NodeFacts, token: JoinToken },
    /// The join request is refused.
    Refused { why: String },
    /// Asks the receiver to confirm that its catalog has this hash now, or else to send its rows.
    Question { request_id: u64, hash: u64 },
    /// Confirms that the sender's catalog had the requested hash when this request arrived.
    Agreed { request_id: u64 },
    /// The marks of disks that the sender has stored; for `rollback`, and only between nodes of `LEDGER_SINCE`.
    Ledger {
        ledger: Arc<Ledger>,
        wants_answer: bool,
    },
}

/// What the receiver of rows sends back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    Nothing,
    /// Its hash, whatever it is.
    Hash,
    /// Its own rows if its catalog still differs, and wants the sender's in turn; else its hash.
    Difference,
    /// Its own rows if its catalog still differs; else its hash.
    Rows,
}

impl Gossip {
    /// Bytes that it takes in a queue, roughly.
    pub fn size_bytes(&self) -> usize {
        let body = match self {
            Self::Rows { rows, .. } => rows.len(),
            Self::Digest { suspects, .. } => suspects.len() * 64,
            Self::Ledger { ledger, .. } => ledger.size_bytes(),
            _ => 0,
        };
        body + 512
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(FORMAT);
        match self {
            Self::Digest {
                hash,
                suspects,
                is_answer,
            } => {
                writer.byte(if *is_answer { b'a' } else { b'd' });
                writer.fixed(*hash);
                writer.number(suspects.len() as u64);
                for (node, down_ms) in suspects {
                    writer.node(node);
                    writer.number(*down_ms);
                }
            }
            Self::Rows { rows, hash, reply } => {
                writer.byte(b'r');
                writer.byte(match reply {
                    Reply::Nothing => 0,
                    Reply::Hash => 1,
                    Reply::Rows => 2,
                    Reply::Difference => 3,
                });
                writer.fixed(*hash);
                writer.bytes(rows);
            }
            Self::Knock { facts, token } => {
                writer.byte(b'k');
                writer.bytes(&facts.to_bytes());
                writer.bytes(token);
            }
            Self::Question { request_id, hash } => {
                writer.byte(b'q');
                writer.fixed(*request_id);
                writer.fixed(*hash);
            }
            Self::Agreed { request_id } => {
                writer.byte(b'y');
                writer.fixed(*request_id);
            }
            Self::Ledger {
                ledger,
                wants_answer,
            } => {
                writer.byte(if *wants_answer { b'l' } else { b'm' });
                writer.raw(&ledger.encode());
            }
            Self::Refused { why } => {
                writer.byte(b'n');
                writer.bytes(why.as_bytes());
            }
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let gossip = match reader.byte()? {
            kind @ (b'a' | b'd') => Self::Digest {
                hash: reader.fixed()?,
                suspects: decode_suspects(&mut reader)?,
                is_answer: kind == b'a',
            },
            b'r' => {
                let reply = match reader.byte()? {
                    0 => Reply::Nothing,
                    1 => Reply::Hash,
                    2 => Reply::Rows,
                    3 => Reply::Difference,
                    _ => return Err(DecodeError::Malformed("a reply to rows")),
                };
                let hash = reader.fixed()?;
                let rows = reader.bytes("a catalog", CATALOG_MERGED_TIMES * CATALOG_BYTES_MAX)?;
                Self::Rows { rows, hash, reply }
            }
            b'k' => Self::Knock {
                facts: NodeFacts::decode_whole(reader.bytes("facts", UNKNOWN_ROW_BYTES_MAX)?)?,
                token: reader.bytes("a token", TOKEN_BYTES_MAX)?.into(),
            },
            b'q' => Self::Question {
                request_id: reader.fixed()?,
                hash: reader.fixed()?,
            },
            b'y' => Self::Agreed {
                request_id: reader.fixed()?,
            },
            kind @ (b'l' | b'm') => Self::Ledger {
                ledger: Arc::new(Ledger::decode(reader.raw(reader.remaining())?)?),
                wants_answer: kind == b'l',
            },
            b'n' => Self::Refused {
                why: reader.text("a reason", TEXT_BYTES_MAX)?,
            },
            _ => return Err(DecodeError::Malformed("gossip")),
        };
        reader.finish()?;
        Ok(gossip)
    }
}

fn decode_suspects(reader: &mut Reader) -> Result<Vec<(NodeId, u64)>, DecodeError> {
    let mut suspects = Vec::new();
    for _ in 0..reader.number_max("suspects", SUSPECTS_MAX)? {
        suspects.push((reader.node()?, reader.number()?));
    }
    Ok(suspects)
}
