//! A plugin as one bucket uses it, and what a bucket can do with siblings.
//!
//! Dynamo 4.4. Data only; `reconcile` checks a plugin's answers.
//!
//! Invariant: a binding that was decoded has params within their bound.

use super::guests::GuestLimits;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{FUEL_DEFAULT, PARAMS_BYTES_MAX};
use crate::names::Digest;
use crate::owned_bytes::OwnedBytes;
use bytes::Bytes;

/// A plugin as one bucket uses it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Binding {
    pub digest: Digest,
    /// Passed to every call; opaque to the node.
    pub params: Bytes,
    /// Units of Wasm fuel per call; the same on every node, since it decides the outcome (law 7).
    pub fuel: u64,
    /// Everything else that bounds a call.
    pub limits: GuestLimits,
    /// Which of these limits grow with the input.
    pub scaling: Scaling,
    /// The bucket retains ancestors, so a three-way resolver is not left to guess without one. Derived on each node, and never stored.
    pub needs_ancestor: bool,
}

impl Binding {
    /// A plugin without params and with the default fuel.
    pub fn new(digest: Digest) -> Self {
        Self {
            digest,
            params: Bytes::new(),
            fuel: FUEL_DEFAULT,
            limits: GuestLimits::default(),
            scaling: Scaling::Off,
            needs_ancestor: false,
        }
    }
}

/// Which limits of a binding grow with the input. Derived on each node, and never stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Scaling {
    /// None: the binding is as it is stored, or some node of the cluster does not scale.
    #[default]
    Off,
    /// The bucket chose its fuel. Memory grows unless the bucket chose that too.
    Memory,
    /// Fuel grows. So does memory, unless the bucket chose it.
    FuelAndMemory,
}

impl Scaling {
    /// Writes nothing for `Off`.
    pub(crate) fn encode_last(self, writer: &mut Writer) {
        match self {
            Self::Off => {}
            Self::Memory => writer.byte(1),
            Self::FuelAndMemory => writer.byte(2),
        }
    }

    pub(crate) fn decode_last(reader: &mut Reader) -> Result<Self, DecodeError> {
        if reader.remaining() == 0 {
            return Ok(Self::Off);
        }
        match reader.byte()? {
            1 => Ok(Self::Memory),
            2 => Ok(Self::FuelAndMemory),
            _ => Err(DecodeError::Malformed("the scaling of a plugin's limits")),
        }
    }
}

/// How siblings are handled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Policy {
    /// The client sees them all.
    Siblings,
    /// The version with the latest write time wins, the rest is dropped. Must be asked for (law 3).
    LastWriteWins,
    /// The uploaded resolver decides.
    Resolver(Binding),
}

impl Binding {
    pub(crate) fn encode(&self, writer: &mut Writer) {
        writer.raw(&self.digest.0);
        writer.bytes(&self.params);
        writer.number(self.fuel);
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            digest: reader.digest()?,
            // Copied, because the params live as long as the bucket and the source buffer is large.
            params: OwnedBytes::from(reader.bytes("params", PARAMS_BYTES_MAX)?).into(),
            fuel: reader.number()?,
            limits: GuestLimits::default(),
            scaling: Scaling::Off,
            needs_ancestor: false,
        })
    }

    /// Encodes a presence flag, then the binding if there is one.
    pub(super) fn encode_optional(binding: Option<&Self>, writer: &mut Writer) {
        writer.byte(u8::from(binding.is_some()));
        if let Some(binding) = binding {
            binding.encode(writer);
        }
    }

    pub(super) fn decode_optional(reader: &mut Reader) -> Result<Option<Self>, DecodeError> {
        match decode_flag(reader)? {
            true => Ok(Some(Self::decode(reader)?)),
            false => Ok(None),
        }
    }
}

impl Policy {
    /// Whether both have the same rule, whatever its limits are.
    pub fn merges_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Resolver(one), Self::Resolver(other)) => {
                one.digest == other.digest && one.params == other.params
            }
            _ => self == other,
        }
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Siblings => writer.byte(0),
            Self::LastWriteWins => writer.byte(1),
            Self::Resolver(binding) => {
                writer.byte(2);
                binding.encode(writer);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        match reader.byte()? {
            0 => Ok(Self::Siblings),
            1 => Ok(Self::LastWriteWins),
            2 => Ok(Self::Resolver(Binding::decode(reader)?)),
            _ => Err(DecodeError::Malformed("a bucket's policy")),
        }
    }

    /// The plugin that is asked, if one is.
    pub fn resolver(&self) -> Option<&Binding> {
        match self {
            Self::Resolver(binding) => Some(binding),
            Self::Siblings | Self::LastWriteWins => None,
        }
    }
}

pub(super) fn decode_flag(reader: &mut Reader) -> Result<bool, DecodeError> {
    match reader.byte()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(DecodeError::Malformed("a flag")),
    }
}
