//! The catalog's facts about nodes: their addresses, and the membership policy.
//!
//! Invariant: facts that were decoded are within their bounds.

use super::departure::DiskId;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{ADDRESS_BYTES_MAX, REPLACE_AFTER_MS_MIN, WEIGHT_MAX, ZONE_BYTES_MAX};
use bytes::Bytes;

/// The peer protocol versions that the node supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Speaks {
    pub min: u32,
    pub max: u32,
}

/// The version of the previous release, which is the only one that can share a cluster with this one.
pub const PROTOCOL_MIN: u32 = 10;
/// The version of this release.
pub const PROTOCOL_MAX: u32 = 11;

/// What a row of catalog format 1 stands for. It has no range of its own.
const SPEAKS_OF_BARE_ROW: Speaks = Speaks { min: 3, max: 3 };

impl Default for Speaks {
    /// The versions assumed for a node that has never reported any.
    fn default() -> Self {
        Self {
            min: PROTOCOL_MIN,
            max: PROTOCOL_MIN,
        }
    }
}

impl Speaks {
    /// All that this release speaks, up to a version.
    pub fn upto(max: u32) -> Self {
        let min = PROTOCOL_MIN;
        let max = max.clamp(min, PROTOCOL_MAX);
        Self { min, max }
    }

    /// The highest version that both speak.
    pub fn common(self, other: Self) -> Option<u32> {
        let version = self.max.min(other.max);
        (version >= self.min && version >= other.min).then_some(version)
    }
}

/// A node that the cluster has heard of: a member, one that wants to be, or one that was.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeFacts {
    /// Where other nodes find it: `host:port`.
    pub peer_address: String,
    /// Where clients find it: `host:port`; empty if it does not say.
    pub client_address: String,
    /// The weight with which it joins.
    pub weight: u16,
    pub zone: String,
    /// It has shown the token and waits to become a member.
    pub wants_to_join: bool,
    pub speaks: Speaks,
    /// The id of the node's data folder; 0 if not reported.
    pub disk: DiskId,
}

/// The policy for automatic membership changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MembershipPolicy {
    /// Nodes that have shown the token become members without a command.
    pub auto_join: bool,
    /// A member is replaced after several others have not reached it for this long; none: never.
    pub replace_after_ms: Option<u64>,
    /// Stops all automatic membership changes and all transfers.
    pub paused: bool,
}

impl Default for MembershipPolicy {
    /// Any node with the token may join; no member is replaced without a command (4.8.1: outages are transient).
    fn default() -> Self {
        Self {
            auto_join: true,
            replace_after_ms: None,
            paused: false,
        }
    }
}

/// Why a policy was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    #[error(
        "replace_after is {found} ms; give at least {REPLACE_AFTER_MS_MIN} ms, or none: a restart must not cost a node its place"
    )]
    ReplaceAfter { found: u64 },
}

/// What an operator wants to change of the policy; a field that is none stays as it is.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PolicyChange {
    pub auto_join: Option<bool>,
    pub paused: Option<bool>,
    /// 0: no member is replaced without a command.
    pub replace_after_ms: Option<u64>,
}

impl PolicyChange {
    /// Whether a policy already has the values of this change.
    pub fn is_in(&self, policy: &MembershipPolicy) -> bool {
        self.onto(policy) == *policy
    }

    fn onto(&self, policy: &MembershipPolicy) -> MembershipPolicy {
        MembershipPolicy {
            auto_join: self.auto_join.unwrap_or(policy.auto_join),
            paused: self.paused.unwrap_or(policy.paused),
            replace_after_ms: match self.replace_after_ms {
                None => policy.replace_after_ms,
                Some(0) => None,
                Some(ms) => Some(ms),
            },
        }
    }
}

impl MembershipPolicy {
    /// This policy with a change.
    pub fn changed(&self, change: &PolicyChange) -> Result<Self, PolicyError> {
        let changed = change.onto(self);
        changed.check()?;
        Ok(changed)
    }

    /// Checks what an operator asks for.
    pub fn check(&self) -> Result<(), PolicyError> {
        match self.replace_after_ms {
            Some(found) if found < REPLACE_AFTER_MS_MIN => Err(PolicyError::ReplaceAfter { found }),
            _ => Ok(()),
        }
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.byte(u8::from(self.auto_join) | u8::from(self.paused) << 1);
        writer.number(self.replace_after_ms.unwrap_or(0));
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let flags = reader.byte()?;
        if flags > 3 {
            return Err(DecodeError::Malformed("a policy"));
        }
        let replace_after_ms = match reader.number()? {
            0 => None,
            ms => Some(ms),
        };
        Ok(Self {
            auto_join: flags & 1 != 0,
            replace_after_ms,
            paused: flags & 2 != 0,
        })
    }
}

impl NodeFacts {
    /// Decodes facts sent outside a row, ignoring fields that a later release appends.
    pub fn decode_whole(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let mut facts = Self::decode(&mut reader)?;
        facts.complete(&mut reader)?;
        Ok(facts)
    }

    pub fn to_bytes(&self) -> Bytes {
        let mut writer = Writer::default();
        self.encode(&mut writer);
        writer.finish()
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.bytes(self.peer_address.as_bytes());
        writer.bytes(self.client_address.as_bytes());
        writer.number(u64::from(self.weight));
        writer.bytes(self.zone.as_bytes());
        writer.byte(u8::from(self.wants_to_join));
        writer.number(u64::from(self.speaks.min));
        writer.number(u64::from(self.speaks.max));
        if self.disk != DiskId::default() {
            writer.fixed(self.disk.0);
        }
    }

    /// Decodes the fields added since rows have lengths.
    pub fn complete(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        let mut version = || reader.number_max("a version of the protocol", u32::MAX as usize);
        let (min, max) = (version()? as u32, version()? as u32);
        if min > max {
            return Err(DecodeError::Malformed("the versions of the protocol"));
        }
        self.speaks = Speaks { min, max };
        if reader.remaining() > 0 {
            self.disk = DiskId(reader.fixed()?);
            if self.disk == DiskId::default() {
                return Err(DecodeError::Malformed("the name of a disk"));
            }
        }
        Ok(())
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            peer_address: reader.text("an address", ADDRESS_BYTES_MAX)?,
            client_address: reader.text("an address", ADDRESS_BYTES_MAX)?,
            weight: reader.number_max("a weight", usize::from(WEIGHT_MAX))? as u16,
            zone: reader.text("a zone", ZONE_BYTES_MAX)?,
            wants_to_join: match reader.byte()? {
                0 => false,
                1 => true,
                _ => return Err(DecodeError::Malformed("a flag")),
            },
            speaks: SPEAKS_OF_BARE_ROW,
            disk: DiskId::default(),
        })
    }
}
