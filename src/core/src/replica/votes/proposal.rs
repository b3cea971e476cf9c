//! A guarded write on which the primaries vote, and the ballot numbers that rank the attempts to store one (`docs/design-votes.md`).
//!
//! Invariant: a proposal's object holds nothing undecided but the write itself.

use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::ordinals::VoteOrder;
use crate::causality::trail::{Receipt, RequestTag};
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::PEER_MESSAGE_BYTES_MAX;
use crate::names::Key;
use crate::replica::pending_write::Coordinated;
use crate::replica::record::MergeLogEntry;
use bytes::Bytes;

/// Ranks the attempts of coordinators. No two of them draw the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct BallotNumber {
    /// The precedence of a placement. A new owner knows no earlier ballots, so its own must outrank them anyway.
    pub era: u64,
    /// Follows the wall clock, so that it is usually high enough at the first try. Safety does not depend on that.
    pub round: u64,
    /// The incarnation of the coordinator's shard.
    pub proposer: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposedWrite {
    pub order: VoteOrder,
    pub written: Coordinated,
    /// The requests that get a receipt.
    pub requests: Vec<RequestTag>,
    /// The claims of its write tokens, in canonical bytes.
    pub claims: Bytes,
    /// For how long their receipts are kept as records of their own. None if the clients have made the ids up.
    pub keeps_ids_ms: Option<u64>,
}

/// What has become of a proposal, as far as a copy of its key shows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProposalFate {
    Open,
    Stored,
    /// Another write has taken its place in the order.
    Lost,
}

impl BallotNumber {
    pub fn encode(self, writer: &mut Writer) {
        writer.number(self.era);
        writer.number(self.round);
        writer.fixed(self.proposer);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            era: reader.number()?,
            round: reader.number()?,
            proposer: reader.fixed()?,
        })
    }
}

impl ProposedWrite {
    pub fn ordinal(&self) -> u64 {
        self.written.object.ordinal(self.order)
    }

    /// Whether a disk that is nearly full refuses it.
    pub fn is_value(&self) -> bool {
        let Coordinated { dot, object, .. } = &self.written;
        !object.version(*dot).is_some_and(Version::is_tombstone)
    }

    pub fn fate_in(&self, decided: &Object) -> ProposalFate {
        let Coordinated { dot, object, .. } = &self.written;
        let ordinal = self.ordinal();
        let is_rival = |(dot, version): (Dot, &Version)| {
            object.count_of(dot.actor) < dot.counter && version.ordinal(self.order) >= ordinal
        };
        if decided.count_of(dot.actor) >= dot.counter {
            ProposalFate::Stored
        } else if decided.versions().any(is_rival) {
            ProposalFate::Lost
        } else {
            ProposalFate::Open
        }
    }

    /// The receipts that outlast its version, if it is stored.
    pub fn kept_receipts(&self) -> impl Iterator<Item = Receipt> {
        let Coordinated { dot, object, .. } = &self.written;
        let requests = self.requests.iter().filter(|_| self.keeps_ids_ms.is_some());
        requests.map(|&tag| Receipt {
            tag,
            dot: *dot,
            at_ms: object.version(*dot).map_or(0, |own| own.written_at_ms),
        })
    }

    /// Those receipts as they are stored, for the proposal's key.
    pub fn receipt_records(&self, key: &Key) -> impl Iterator<Item = (Key, Object)> {
        self.kept_receipts().map(|receipt| {
            let until_ms = receipt.at_ms.saturating_add(self.keeps_ids_ms.unwrap_or(0));
            (
                key.receipt(receipt.tag.id),
                receipt.kept_until(until_ms.max(1)),
            )
        })
    }

    pub fn size_bytes(&self) -> usize {
        let replaced = self.written.replaced.iter().map(MergeLogEntry::size_bytes);
        self.written.object.size_bytes() + replaced.sum::<usize>() + self.claims.len()
    }

    pub fn encode(&self, writer: &mut Writer) {
        self.order.encode(writer);
        self.written.dot.encode(writer);
        self.written.object.write(writer);
        writer.list(self.written.replaced.iter(), |writer, entry| {
            writer.bytes(&entry.encode())
        });
        writer.list(self.requests.iter(), |writer, tag| tag.encode(writer));
        writer.bytes(&self.claims);
        writer.optional(self.keeps_ids_ms, |ms, writer| writer.number(ms));
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let entry = |reader: &mut Reader| {
            MergeLogEntry::decode(reader.bytes("a merge", PEER_MESSAGE_BYTES_MAX)?)
        };
        Ok(Self {
            order: VoteOrder::decode(reader)?,
            written: Coordinated {
                dot: Dot::decode(reader)?,
                object: Object::read(reader)?,
                replaced: reader.list(entry)?,
            },
            requests: reader.list(RequestTag::decode)?,
            claims: reader.bytes("claims", PEER_MESSAGE_BYTES_MAX)?,
            keeps_ids_ms: reader.optional(Reader::number)?,
        })
    }
}
