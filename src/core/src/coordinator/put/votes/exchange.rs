//! What a coordinator and a voter say to each other about a key (`docs/design-votes.md`).
//!
//! Data, and its canonical bytes.

use crate::causality::object::{ClockHash, Object};
use crate::causality::trail::Receipt;
use crate::codec::{DecodeError, Reader, Writer};
use crate::coordinator::put::tokens::offer::TokenClaim;
use crate::coordinator::token::{TokenId, WriteToken};
use crate::replica::votes::proposal::{BallotNumber, ProposedWrite};
use bytes::Bytes;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoteRequest {
    pub ballot: BallotNumber,
    pub ask: VoteAsk,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoteAsk {
    /// Accept nothing under a lower ballot, and say what you have.
    Prepare {
        /// The coordinator's own copy, which need not be sent back.
        known: Option<ClockHash>,
        /// Of the writes that wait for the answer.
        tokens: Vec<WriteToken>,
        /// The hashes of the request ids that their applications chose.
        ids: Vec<u64>,
    },
    Accept {
        proposal: Arc<ProposedWrite>,
        /// Otherwise an earlier ballot has left it undecided.
        is_new: bool,
    },
    /// The write with this token is refused, so accept no other attempt of it.
    Spend(TokenClaim),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VoteAnswer {
    Promised(Promise),
    /// It has accepted the proposal, and synced it; or it has spent the token.
    Agreed,
    /// It has promised this higher ballot, and has never accepted the request.
    Outbid(BallotNumber),
    /// It has spent a token of the proposal on a refusal.
    Spent(TokenClaim),
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Promise {
    /// Empty if the coordinator has the same.
    pub object: Object,
    /// What it has accepted without learning the outcome: under an earlier ballot, or with one of the request ids.
    pub accepted: Option<(BallotNumber, Arc<ProposedWrite>)>,
    /// What it knows to have become of the tokens.
    pub claims: Vec<TokenClaim>,
    /// The tokens whose outcome it may have forgotten, or never been told.
    pub unsure: Vec<TokenId>,
    /// Those that it keeps for the request ids.
    pub receipts: Vec<Receipt>,
}

impl VoteRequest {
    pub fn proposal(&self) -> Option<&Arc<ProposedWrite>> {
        match &self.ask {
            VoteAsk::Accept { proposal, .. } => Some(proposal),
            VoteAsk::Prepare { .. } | VoteAsk::Spend(_) => None,
        }
    }

    pub fn ids(&self) -> &[u64] {
        match &self.ask {
            VoteAsk::Prepare { ids, .. } => ids,
            VoteAsk::Accept { .. } | VoteAsk::Spend(_) => &[],
        }
    }

    pub fn is_prepare(&self) -> bool {
        matches!(self.ask, VoteAsk::Prepare { .. })
    }

    pub fn size_bytes(&self) -> usize {
        match &self.ask {
            VoteAsk::Prepare { tokens, ids, .. } => {
                size_of_val(&tokens[..]) + size_of_val(&ids[..])
            }
            VoteAsk::Accept { proposal, .. } => proposal.size_bytes(),
            VoteAsk::Spend(_) => 0,
        }
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(64 + self.size_bytes());
        self.ballot.encode(&mut writer);
        match &self.ask {
            VoteAsk::Prepare { known, tokens, ids } => {
                writer.byte(b'p');
                writer.optional(*known, |known, writer| writer.hash(known.0));
                writer.list(tokens.iter(), |writer, it| writer.bytes(&it.encode()));
                writer.list(ids.iter(), |writer, id| writer.fixed(*id));
            }
            VoteAsk::Accept { proposal, is_new } => {
                writer.byte(if *is_new { b'n' } else { b'a' });
                proposal.encode(&mut writer);
            }
            VoteAsk::Spend(claim) => {
                writer.byte(b's');
                claim.encode(&mut writer);
            }
        }
        writer.finish()
    }

    /// Ignores what a later release appends.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes);
        let token = |reader: &mut Reader| {
            let bytes = reader.bytes("a write token", size_of::<WriteToken>())?;
            WriteToken::decode(&bytes).map_err(|_| DecodeError::Malformed("a write token"))
        };
        let ballot = BallotNumber::decode(reader)?;
        let ask = match reader.byte()? {
            b'p' => VoteAsk::Prepare {
                known: reader.optional(Reader::hash)?.map(ClockHash),
                tokens: reader.list(token)?,
                ids: reader.list(Reader::fixed)?,
            },
            kind @ (b'n' | b'a') => VoteAsk::Accept {
                proposal: Arc::new(ProposedWrite::decode(reader)?),
                is_new: kind == b'n',
            },
            b's' => VoteAsk::Spend(TokenClaim::decode(reader)?),
            _ => return Err(DecodeError::Malformed("a request for a vote")),
        };
        Ok(Self { ballot, ask })
    }
}

impl VoteAnswer {
    pub fn size_bytes(&self) -> usize {
        let Self::Promised(promise) = self else {
            return 0;
        };
        let accepted = promise.accepted.as_ref();
        promise.object.size_bytes() + accepted.map_or(0, |(_, it)| it.size_bytes())
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(32 + self.size_bytes());
        match self {
            Self::Promised(promise) => {
                writer.byte(b'p');
                promise.object.write(&mut writer);
                writer.optional(promise.accepted.as_ref(), |(ballot, proposal), writer| {
                    ballot.encode(writer);
                    proposal.encode(writer);
                });
                writer.list(promise.claims.iter(), |writer, it| it.encode(writer));
                writer.list(promise.unsure.iter(), |writer, it| it.encode(writer));
                writer.list(promise.receipts.iter(), |writer, it| it.encode(writer));
            }
            Self::Agreed => writer.byte(b'a'),
            Self::Outbid(ballot) => {
                writer.byte(b'o');
                ballot.encode(&mut writer);
            }
            Self::Spent(claim) => {
                writer.byte(b's');
                claim.encode(&mut writer);
            }
        }
        writer.finish()
    }

    /// Ignores what a later release appends.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes);
        let accepted = |reader: &mut Reader| {
            let ballot = BallotNumber::decode(reader)?;
            Ok((ballot, Arc::new(ProposedWrite::decode(reader)?)))
        };
        Ok(match reader.byte()? {
            b'p' => Self::Promised(Promise {
                object: Object::read(reader)?,
                accepted: reader.optional(accepted)?,
                claims: reader.list(TokenClaim::decode)?,
                unsure: reader.list(TokenId::decode)?,
                receipts: reader.list(Receipt::decode)?,
            }),
            b'a' => Self::Agreed,
            b'o' => Self::Outbid(BallotNumber::decode(reader)?),
            b's' => Self::Spent(TokenClaim::decode(reader)?),
            _ => return Err(DecodeError::Malformed("a vote")),
        })
    }
}
