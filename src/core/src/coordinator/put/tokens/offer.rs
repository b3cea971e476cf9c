//! What a coordinator and the other deciders say about a write with a token (`docs/design-tokens.md`).
//!
//! Data, and its canonical bytes.
//!
//! Invariant: a decider that refuses a round of an offer has not stored it, and never will, unless the refusal's object shows otherwise.

use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::coordinator::put::answers::FirstAnswer;
use crate::coordinator::request::PutRequest;
use crate::coordinator::token::{DECIDERS, TokenId};
use crate::limits::resolving::UPDATES_PER_CALL_MAX;
use crate::names::RequestId;
use crate::replica::votes::proposal::ProposedWrite;
use bytes::Bytes;

/// The terms on which a replica write may be stored. Its request id names the attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    pub deciders: [u64; DECIDERS],
    /// One for each write that the object holds for the first time. They are backed together, or not at all.
    pub claims: Vec<TokenClaim>,
    /// The object also holds the write of this undecided attempt, so only a decider that backs it may accept.
    pub after: Option<(TokenId, RequestId)>,
    /// The receiver refuses it beside any write that its coordinator has not seen.
    pub is_ordered: bool,
    /// The receiver reports its acceptance before its sync.
    pub reports_early: bool,
    /// A decider that has refused one round may accept a later one.
    pub round: u8,
}

/// What an attempt makes of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenClaim {
    pub id: TokenId,
    /// Tells a repeat from another write with the same token.
    pub content: u32,
    /// None: the write is refused, and the token is spent on that.
    pub dot: Option<Dot>,
    pub answer: Option<Box<FirstAnswer>>,
}

/// Why a decider does not back an attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferRefusal {
    pub round: u8,
    pub cause: RefusalCause,
    /// The outcomes that other attempts have given to some of the tokens.
    pub spent: Vec<TokenClaim>,
    /// The decider's copy of the key, if the refusal rests on it.
    pub object: Object,
}

/// The order matters: a cause that is listed later is more likely to be temporary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalCause {
    /// It is another process than the token names.
    NotNamed,
    /// The token is too old for it to remember, or too far ahead.
    OutOfTime,
    /// It cannot store the key now.
    Unfit,
    /// It backs another attempt, or has an ordered offer of its own open for the key.
    Contended,
    /// It knows of a write that the coordinator has missed, or lacks the one that the offer builds on.
    Outdated,
}

const CAUSES: [RefusalCause; 5] = [
    RefusalCause::NotNamed,
    RefusalCause::OutOfTime,
    RefusalCause::Unfit,
    RefusalCause::Contended,
    RefusalCause::Outdated,
];

impl Offer {
    /// None if it only spends a token.
    pub fn dot(&self) -> Option<Dot> {
        self.claims.first()?.dot
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(64 * (1 + self.claims.len()));
        self.deciders.iter().for_each(|it| writer.fixed(*it));
        encode_claims(&self.claims, &mut writer);
        writer.optional(self.after, |(token, attempt), writer| {
            token.encode(writer);
            writer.fixed(attempt.life);
            writer.number(attempt.count);
        });
        writer.byte(self.is_ordered.into());
        writer.byte(self.reports_early.into());
        writer.byte(self.round);
        writer.finish()
    }

    /// Ignores what a later release appends.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes);
        let after = |reader: &mut Reader| {
            let token = TokenId::decode(reader)?;
            let life = reader.fixed()?;
            let count = reader.number()?;
            Ok((token, RequestId { life, count }))
        };
        Ok(Self {
            deciders: [reader.fixed()?, reader.fixed()?, reader.fixed()?],
            claims: decode_claims(reader)?,
            after: reader.optional(after)?,
            is_ordered: reader.byte()? != 0,
            reports_early: reader.byte()? != 0,
            round: reader.byte()?,
        })
    }
}

impl TokenClaim {
    /// Without a dot; none if the request has no token.
    pub fn of(request: &PutRequest) -> Option<Self> {
        Some(Self {
            id: request.token_id()?,
            content: request.content_hash() ^ u32::from(request.version.is_tombstone()),
            dot: None,
            answer: None,
        })
    }

    /// Contexts, quorums and times may differ between attempts.
    pub fn is_for(&self, request: &PutRequest) -> bool {
        request.has_content(self.content ^ u32::from(request.version.is_tombstone()))
    }

    /// As a proposal holds them.
    pub fn encode_all(claims: &[Self]) -> Bytes {
        let mut writer = Writer::default();
        encode_claims(claims, &mut writer);
        writer.finish()
    }

    /// Claims that cannot be read count as none, which costs only the tokens.
    pub fn all_of(proposal: &ProposedWrite) -> Vec<Self> {
        decode_claims(&mut Reader::new(proposal.claims.clone())).unwrap_or_default()
    }

    pub fn encode(&self, writer: &mut Writer) {
        self.id.encode(writer);
        writer.number(self.content.into());
        writer.optional(self.dot, Dot::encode);
        writer.optional(self.answer.as_deref(), FirstAnswer::encode);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            id: TokenId::decode(reader)?,
            content: reader.number_max("a hash", u32::MAX as usize)? as u32,
            dot: reader.optional(Dot::decode)?,
            answer: reader.optional(FirstAnswer::decode)?.map(Box::new),
        })
    }
}

impl OfferRefusal {
    /// Without its object.
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(self.cause as u8);
        writer.byte(self.round);
        encode_claims(&self.spent, &mut writer);
        writer.finish()
    }

    pub fn decode(bytes: Bytes, object: Object) -> Result<Self, DecodeError> {
        let reader = &mut Reader::new(bytes);
        let cause = CAUSES.get(usize::from(reader.byte()?));
        Ok(Self {
            cause: cause.copied().unwrap_or(RefusalCause::Unfit),
            round: reader.byte()?,
            spent: decode_claims(reader)?,
            object,
        })
    }
}

impl From<RefusalCause> for OfferRefusal {
    fn from(cause: RefusalCause) -> Self {
        Self {
            round: 0,
            cause,
            spent: Vec::new(),
            object: Object::default(),
        }
    }
}

fn encode_claims(claims: &[TokenClaim], writer: &mut Writer) {
    writer.list(claims.iter(), |writer, claim| claim.encode(writer));
}

fn decode_claims(reader: &mut Reader) -> Result<Vec<TokenClaim>, DecodeError> {
    let count = reader.number_max("tokens", UPDATES_PER_CALL_MAX)?;
    (0..count).map(|_| TokenClaim::decode(reader)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::dot::{ActorSource, Incarnation};
    use crate::causality::version::Version;

    #[test]
    fn offer_and_refusal_survive_their_bytes_and_no_shorter_ones_are_read() {
        let answer = FirstAnswer::new(&Version::value("5", 9), true);
        let actor = ActorSource::new(Incarnation(3)).fresh();
        let claim = TokenClaim {
            id: TokenId { at_ms: 1, hash: 2 },
            content: u32::MAX,
            dot: Some(Dot { actor, counter: 4 }),
            answer: answer.map(Box::new),
        };
        let offer = Offer {
            deciders: [5, 6, 7],
            after: Some((claim.id, RequestId { life: 8, count: 9 })),
            claims: vec![claim],
            is_ordered: true,
            reports_early: false,
            round: 2,
        };
        let bytes = offer.encode();
        assert!((0..bytes.len()).all(|end| Offer::decode(bytes.slice(..end)).is_err()));
        assert_eq!(Offer::decode(bytes), Ok(offer.clone()));
        for cause in CAUSES {
            let refusal = OfferRefusal {
                round: 3,
                spent: offer.claims.clone(),
                ..cause.into()
            };
            let decoded = OfferRefusal::decode(refusal.encode(), Object::default());
            assert_eq!(decoded, Ok(refusal));
        }
    }
}
