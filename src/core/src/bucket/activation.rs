//! A bucket's earlier bindings, its shadow resolver, and the retention of its merge log.
//!
//! Dynamo 4.4, 6. Part of a bucket's row, so it spreads and merges with it. Asks no plugin and stores nothing.
//!
//! Invariant: every binding change has its own epoch and records the previous binding; the history is bounded.

use super::binding::{Binding, Policy, decode_flag};
use super::guests::{Granted, GuestLimits};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::versions::{
    BINDINGS_REMEMBERED_BYTES_MAX, BINDINGS_REMEMBERED_MAX, RETAINED_AGE_MS_SET_MAX,
    RETAINED_BYTES_DEFAULT, RETAINED_BYTES_SET_MAX, RETAINED_MERGES_SET_MAX,
};
use crate::limits::{FUEL_MAX, RETAINED_AGE_MS_MAX, RETAINED_MERGES_MAX};
use crate::names::Digest;
use std::collections::BTreeSet;

/// The message that readers get while the bucket's resolver is paused.
pub const PAUSED: &str = "paused by operator; go on with `rejoin plugin resume`";

/// The same while it is quarantined.
pub const QUARANTINED: &str = "the resolver is quarantined because two nodes got different results from it; see `rejoin bucket describe`";

/// Why gets return siblings after an incident.
pub const BROKEN_LAW: &str = "the resolver has broken a law of merging, so its merges are not shown; see `rejoin bucket describe`";

/// The plugins of a bucket over time.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Activation {
    /// Counts the binding changes.
    pub epoch: u64,
    /// The resolver is not called; siblings are returned and kept.
    pub is_paused: bool,
    /// The same after a failed audit. Not stored here: the catalog derives it from the resolver's incidents.
    pub is_quarantined: bool,
    /// The resolver has broken a law on live siblings, so gets do not ask it. Derived in the same way.
    pub has_broken_law: bool,
    /// A resolver that runs beside the bound one; its results are only compared.
    pub shadow: Option<Shadow>,
    /// Earlier bindings, the latest first.
    pub past: Vec<Past>,
}

/// The bindings of a past epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Past {
    pub epoch: u64,
    pub policy: Policy,
    pub merge_on_put: bool,
    pub merge_off: Option<MergeOff>,
    pub validator: Option<Binding>,
    /// A rollback has ended it.
    pub is_rolled_back: bool,
}

/// Why merge on put is off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeOff {
    /// The operator turned it off, and only the operator turns it on.
    Chosen = 1,
    /// The binding failed the law check. The next one that passes merges on put.
    Withheld = 2,
}

/// A shadow resolver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shadow {
    pub binding: Binding,
    /// The percentage of resolver calls that also go to the shadow.
    pub percent: u8,
}

/// The limits of each key's merge log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    pub merges: usize,
    pub age_ms: u64,
    /// The last merge is kept whatever its size.
    pub bytes: usize,
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            merges: RETAINED_MERGES_MAX,
            age_ms: RETAINED_AGE_MS_MAX,
            bytes: RETAINED_BYTES_DEFAULT,
        }
    }
}

/// Which merges were bad: those of these resolvers, in these epochs.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Blame {
    pub digests: BTreeSet<Digest>,
    /// None: in all.
    pub epochs: BTreeSet<u64>,
}

impl Blame {
    /// Whether a version comes from one of these merges; the epoch is unknown where the merge is not retained.
    pub fn covers(&self, merged_by: Option<Digest>, epoch: Option<u64>) -> bool {
        let is_named = merged_by.is_some_and(|digest| self.digests.contains(&digest));
        let within = |epoch| self.epochs.is_empty() || self.epochs.contains(&epoch);
        is_named && epoch.is_none_or(within)
    }
}

/// The retention settings are out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} merges, {} ms and {} bytes are to be kept of a key; give 1 to {RETAINED_MERGES_SET_MAX} merges, up to {RETAINED_AGE_MS_SET_MAX} ms and {RETAINED_BYTES_SET_MAX} bytes",
    .0.merges, .0.age_ms, .0.bytes
)]
pub struct RetentionError(pub Retention);

impl Past {
    /// Bytes of the params.
    fn params_bytes(&self) -> usize {
        let bound = self.policy.resolver().into_iter().chain(&self.validator);
        bound.map(|binding| binding.params.len()).sum()
    }

    fn encode(&self, writer: &mut Writer) {
        writer.number(self.epoch);
        self.policy.encode(writer);
        writer.byte(u8::from(self.merge_on_put));
        Binding::encode_optional(self.validator.as_ref(), writer);
        Granted::to(self.policy.resolver(), self.validator.as_ref()).encode(writer);
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut past = Self {
            epoch: reader.number()?,
            policy: Policy::decode(reader)?,
            merge_on_put: decode_flag(reader)?,
            merge_off: None,
            validator: Binding::decode_optional(reader)?,
            is_rolled_back: false,
        };
        Granted::decode(reader)?.give(&mut past.policy, &mut past.validator);
        let mut bound = past.policy.resolver().into_iter().chain(&past.validator);
        bound.try_for_each(check_fuel)?;
        Ok(past)
    }
}

fn check_fuel(binding: &Binding) -> Result<(), DecodeError> {
    match binding.fuel {
        1..=FUEL_MAX => Ok(()),
        _ => Err(DecodeError::Malformed("the fuel of a past plugin")),
    }
}

impl Activation {
    /// Adds the outgoing binding to the history, and drops the oldest entries beyond the bounds.
    pub(super) fn leave(&mut self, past: Past) {
        self.past.insert(0, past);
        self.past.truncate(BINDINGS_REMEMBERED_MAX);
        let mut left = BINDINGS_REMEMBERED_BYTES_MAX;
        let fits = |past: &&Past| {
            let bytes = past.params_bytes();
            let fits = bytes <= left;
            left = left.saturating_sub(bytes);
            fits
        };
        let kept = self.past.iter().take_while(fits).count();
        self.past.truncate(kept.max(1)); // A rollback stays possible.
        self.epoch = self.epoch.saturating_add(1);
    }

    pub(super) fn has_rollback(&self) -> bool {
        self.past.iter().any(|past| past.is_rolled_back)
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.number(self.epoch);
        writer.byte(u8::from(self.is_paused));
        writer.byte(u8::from(self.shadow.is_some()));
        if let Some(shadow) = &self.shadow {
            shadow.binding.encode(writer);
            shadow.binding.limits.encode(writer);
            writer.byte(shadow.percent);
        }
        writer.number(self.past.len() as u64);
        for past in &self.past {
            past.encode(writer);
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let epoch = reader.number()?;
        let is_paused = decode_flag(reader)?;
        let shadow = match decode_flag(reader)? {
            true => Some(Shadow::decode(reader)?),
            false => None,
        };
        let mut past = Vec::new();
        for _ in 0..reader.number_max("past bindings", BINDINGS_REMEMBERED_MAX)? {
            past.push(Past::decode(reader)?);
        }
        Ok(Self {
            epoch,
            is_paused,
            is_quarantined: false,
            has_broken_law: false,
            shadow,
            past,
        })
    }
}

impl Shadow {
    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut binding = Binding::decode(reader)?;
        binding.limits = GuestLimits::decode(reader)?;
        check_fuel(&binding)?;
        match reader.byte()? {
            percent @ 1..=100 => Ok(Self { binding, percent }),
            _ => Err(DecodeError::Malformed("a shadow's share")),
        }
    }
}

impl Retention {
    pub(super) fn check(self) -> Result<(), RetentionError> {
        let is_sane = (1..=RETAINED_MERGES_SET_MAX).contains(&self.merges)
            && self.age_ms <= RETAINED_AGE_MS_SET_MAX
            && self.bytes <= RETAINED_BYTES_SET_MAX;
        match is_sane {
            true => Ok(()),
            false => Err(RetentionError(self)),
        }
    }

    pub(super) fn encode(self, writer: &mut Writer) {
        writer.number(self.merges as u64);
        writer.number(self.age_ms);
        writer.number(self.bytes as u64);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            merges: reader.number_max("kept merges", RETAINED_MERGES_SET_MAX)?,
            age_ms: reader.number()?,
            bytes: reader.number_max("bytes of kept merges", RETAINED_BYTES_SET_MAX)?,
        })
    }
}
