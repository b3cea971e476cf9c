//! Gossip messages about the cluster (Dynamo 4.8.1): hashes first, rows only where those differ.
//!
//! Catalogs are reconciled by merging, so it does not matter what is lost, repeated or out of order.
//! Decides nothing: `node` does.
//!
//! Invariant: each reply asks for less than the message that it answers, so an exchange between two differing nodes ends.

use super::opinions::Suspicion;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::gossip::REPORT_SUSPECTS_MAX;
use crate::limits::operations::UNKNOWN_ROW_BYTES_MAX;
use crate::limits::{
    CATALOG_BYTES_MAX, CATALOG_READ_BYTES_MAX, NODES_KNOWN_MAX, SUSPECTS_MAX, TEXT_BYTES_MAX,
    TOKEN_BYTES_MAX,
};
use crate::metadata::facts::NodeFacts;
use crate::metadata::ledger::Ledger;
use crate::names::{JoinToken, NodeId};
use bytes::Bytes;
use std::sync::Arc;

const FORMAT: u8 = 1;
const ROWS_BYTES_MAX: usize = CATALOG_READ_BYTES_MAX;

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
    /// Takes the place of a digest between nodes that know each other: a receiver with another catalog pulls.
    Round(GossipRound),
    /// Asks for the rows that the sender lacks, by a summary of its catalog (`difference`).
    Pull { hash: u64, summary: Bytes },
    /// Answers a pull.
    Pulled { hash: u64, difference: Bytes },
    /// A request to join the cluster with this token.
    Knock { facts: NodeFacts, token: JoinToken },
    /// The join request is refused.
    Refused { why: String },
    /// Asks the receiver to confirm that its catalog has this hash now, or else to send its rows.
    Question { request_id: u64, hash: u64 },
    /// Confirms that the sender's catalog had the requested hash when this request arrived.
    Agreed { request_id: u64 },
    /// The marks of disks that the sender has stored, for `rollback`.
    Ledger {
        ledger: Arc<Ledger>,
        wants_answer: bool,
    },
}

/// The hash of the sender's catalog, and what travels with it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GossipRound {
    pub hash: u64,
    /// The nodes that the sender cannot reach. In a sparse overlay they are named only in a poll and its answer.
    pub suspects: Vec<Suspicion>,
    /// The encoded set of the nodes that are known to have had this catalog; may be empty.
    pub holders: Bytes,
    pub reports: Vec<FailureReport>,
    /// Nothing is to be sent back.
    pub is_answer: bool,
}

/// The neighbours that do not answer one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailureReport {
    pub observer: NodeId,
    /// Orders the reports of this observer.
    pub stamp: u64,
    pub age_ms: u64,
    pub suspects: Vec<Suspicion>,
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
            Self::Rows { rows: bytes, .. }
            | Self::Pull { summary: bytes, .. }
            | Self::Pulled {
                difference: bytes, ..
            } => bytes.len(),
            Self::Round(round) => {
                let reported: usize = round
                    .reports
                    .iter()
                    .map(|report| 1 + report.suspects.len())
                    .sum();
                round.holders.len() + (round.suspects.len() + reported) * 64
            }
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
                encode_suspects(suspects, &mut writer);
            }
            Self::Round(round) => {
                writer.byte(b'o');
                round.encode(&mut writer);
            }
            Self::Pull { hash, summary } => {
                writer.byte(b'p');
                writer.fixed(*hash);
                writer.bytes(summary);
            }
            Self::Pulled { hash, difference } => {
                writer.byte(b't');
                writer.fixed(*hash);
                writer.bytes(difference);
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
                suspects: decode_suspects(&mut reader, SUSPECTS_MAX)?,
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
                let rows = reader.bytes("a catalog", ROWS_BYTES_MAX)?;
                Self::Rows { rows, hash, reply }
            }
            b'o' => Self::Round(GossipRound::decode(&mut reader)?),
            b'p' => Self::Pull {
                hash: reader.fixed()?,
                summary: reader.bytes("a summary", CATALOG_BYTES_MAX)?,
            },
            b't' => Self::Pulled {
                hash: reader.fixed()?,
                difference: reader.bytes("a difference", ROWS_BYTES_MAX + CATALOG_BYTES_MAX)?,
            },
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

impl GossipRound {
    fn encode(&self, writer: &mut Writer) {
        writer.fixed(self.hash);
        writer.byte(u8::from(self.is_answer));
        encode_suspects(&self.suspects, writer);
        writer.bytes(&self.holders);
        writer.number(self.reports.len() as u64);
        for report in &self.reports {
            writer.node(&report.observer);
            writer.number(report.stamp);
            writer.number(report.age_ms);
            encode_suspects(&report.suspects, writer);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut round = Self {
            hash: reader.fixed()?,
            is_answer: reader.number_max("a flag", 1)? == 1,
            suspects: decode_suspects(reader, SUSPECTS_MAX)?,
            holders: reader.bytes("a set of nodes", NODES_KNOWN_MAX)?,
            reports: Vec::new(),
        };
        for _ in 0..reader.number_max("reports", NODES_KNOWN_MAX)? {
            round.reports.push(FailureReport {
                observer: reader.node()?,
                stamp: reader.number()?,
                age_ms: reader.number()?,
                suspects: decode_suspects(reader, REPORT_SUSPECTS_MAX)?,
            });
        }
        Ok(round)
    }
}

fn encode_suspects(suspects: &[Suspicion], writer: &mut Writer) {
    writer.number(suspects.len() as u64);
    for (node, down_ms) in suspects {
        writer.node(node);
        writer.number(*down_ms);
    }
}

fn decode_suspects(reader: &mut Reader, limit: usize) -> Result<Vec<(NodeId, u64)>, DecodeError> {
    let mut suspects = Vec::new();
    for _ in 0..reader.number_max("suspects", limit)? {
        suspects.push((reader.node()?, reader.number()?));
    }
    Ok(suspects)
}
