//! A bucket's row as 0.5.0 reads it: flags, and three parts in a fixed order. No flag is free, so later properties are in `tagged_row`.
//!
//! Invariant: the same properties keep the same bytes, because nodes compare the hashes of their rows.

use super::activation::{Activation, Retention};
use super::binding::decode_flag;
use super::feed::FeedLimits;
use super::guests::Granted;
use super::kind::{BucketKind, DataType, DocumentHooks};
use super::transition::Transition;
use super::zones::Zoning;
use super::{Ack, Binding, Policy, Properties, ValidatorLevel, ValidatorMode};
use crate::codec::{DecodeError, Reader, Writer};
use crate::collection::Separator;
use crate::limits::edits::LAYOUT_BYTES_MAX;
use crate::limits::{PLUGIN_NAME_BYTES_MAX, SEPARATOR_BYTES_MAX, VALUE_BYTES_MAX};
use crate::previous_release::PreviousRelease;
use rejoin_edits::Layout;

/// Flags in the byte that once held only the acknowledgement mode; flagged fields are encoded at the end. All bits are used.
const TAG_DURABLE: u8 = 1;
const TAG_WARNS: u8 = 2;
const TAG_EXPIRES: u8 = 4;
const TAG_RETAINS: u8 = 16;
const TAG_GRANTS: u8 = 32;
const TAG_GENERATION: u8 = 64;
const TAG_ACTIVATED: u8 = 128;
const TAG_DURABLE_WRITES: u8 = 8;

/// The flags of the fixed part.
const TYPED: u8 = 1;
const EXACT: u8 = 2;
const COLLECTIONS: u8 = 4;
const ZONED: u8 = 8;
const CALLER_IDS: u8 = 16;
const FEED: u8 = 32;
const KEEP_EXPIRY: u8 = 64;
const EDITS: u8 = 128;

impl Properties {
    /// Whether this form can hold all of them.
    pub fn fits_packed_row(&self) -> bool {
        self.write_tokens != Some(false)
            && self.keep_request_ids_ms.is_none()
            && !self.activation.has_rollback()
            && self.ordered_rule().is_none()
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.byte(self.n);
        writer.byte(self.r);
        writer.byte(self.w);
        writer.byte(self.tag());
        writer.byte(u8::from(self.merge_on_put));
        writer.number(self.value_bytes_max as u64);
        self.policy.encode(writer);
        Binding::encode_optional(self.validator.as_ref(), writer);
        writer.byte(self.pr);
        writer.byte(self.pw);
        if let Some(bytes) = self.value_bytes_warn {
            writer.number(bytes as u64);
        }
        if let Some(ms) = self.ttl_ms {
            writer.number(ms);
        }
        if self.generation > 0 {
            writer.number(self.generation);
        }
        if let Some(dw) = self.dw {
            writer.byte(dw);
        }
        if self.retention != Retention::default() {
            self.retention.encode(writer);
        }
        if *self.activation != Activation::default() {
            self.activation.encode(writer);
        }
        if self.granted() != Granted::default() {
            self.granted().encode(writer);
        }
    }

    /// Encodes the fields added since rows have lengths. Writes nothing if they are all unset.
    pub fn encode_more(&self, writer: &mut Writer) {
        let has_causes = self.has_merge_off() || self.write_tokens == Some(true);
        if let Some(transition) = &self.transition {
            transition.encode(writer);
        } else if has_causes {
            Transition::placeholder().encode(writer);
        }
        if has_causes {
            self.encode_merge_off(writer);
        }
        if self.write_tokens == Some(true) {
            writer.byte(1);
        }
    }

    pub fn decode_more(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        if reader.remaining() > 0 {
            self.transition = Some(Box::new(Transition::decode(reader)?));
        }
        if reader.remaining() > 0 {
            self.decode_merge_off(reader)?;
            self.transition
                .take_if(|read| **read == Transition::placeholder());
        }
        if reader.remaining() > 0 {
            self.write_tokens = decode_flag(reader)?.then_some(true);
        }
        Ok(())
    }

    fn tag(&self) -> u8 {
        let bit = |is_set: bool, tag: u8| if is_set { tag } else { 0 };
        bit(self.ack == Ack::Durable, TAG_DURABLE)
            | bit(self.value_bytes_warn.is_some(), TAG_WARNS)
            | bit(self.ttl_ms.is_some(), TAG_EXPIRES)
            | bit(self.generation > 0, TAG_GENERATION)
            | bit(self.granted() != Granted::default(), TAG_GRANTS)
            | bit(self.retention != Retention::default(), TAG_RETAINS)
            | bit(*self.activation != Activation::default(), TAG_ACTIVATED)
            | bit(self.dw.is_some(), TAG_DURABLE_WRITES)
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let n = reader.byte()?;
        let r = reader.byte()?;
        let w = reader.byte()?;
        let tag = reader.byte()?;
        let ack = match tag & TAG_DURABLE {
            0 => Ack::Buffered,
            _ => Ack::Durable,
        };
        let mut properties = Self {
            n,
            zoning: Zoning::default(),
            hooks: DocumentHooks::default(),
            r,
            w,
            ack,
            merge_on_put: decode_flag(reader)?,
            merge_off: None,
            value_bytes_max: reader.number_max("a value limit", VALUE_BYTES_MAX)?,
            policy: Policy::decode(reader)?,
            validator: Binding::decode_optional(reader)?,
            pr: reader.byte()?,
            pw: reader.byte()?,
            value_bytes_warn: match tag & TAG_WARNS {
                0 => None,
                _ => Some(reader.number_max("a value warning", VALUE_BYTES_MAX)?),
            },
            ttl_ms: match tag & TAG_EXPIRES {
                0 => None,
                _ => Some(reader.number()?),
            },
            keeps_expiry: false,
            write_tokens: None,
            keep_request_ids_ms: None,
            generation: match tag & TAG_GENERATION {
                0 => 0,
                _ => reader.number()?,
            },
            dw: match tag & TAG_DURABLE_WRITES {
                0 => None,
                _ => Some(reader.byte()?),
            },
            validator_mode: ValidatorMode::default(),
            retention: match tag & TAG_RETAINS {
                0 => Retention::default(),
                _ => Retention::decode(reader)?,
            },
            activation: match tag & TAG_ACTIVATED {
                0 => Box::default(),
                _ => Box::new(Activation::decode(reader)?),
            },
            transition: None,
            ancestors: 0,
            kind: BucketKind::Values,
            collection_separator: None,
            has_caller_ids: false,
            feed: None,
            parses_puts: false,
            previous_release: PreviousRelease::default(),
            has_built_in_resolver: false,
            validator_level: ValidatorLevel::Bytes,
        };
        if tag & TAG_GRANTS != 0 {
            properties.grant(Granted::decode(reader)?);
        }
        match properties.check() {
            Ok(()) => Ok(properties),
            Err(_) => Err(DecodeError::Malformed("a bucket's properties")),
        }
    }

    /// Whether any of the fixed properties is set.
    pub fn has_fixed(&self) -> bool {
        self.fixed_flags() != 0
    }

    pub fn encode_fixed(&self, writer: &mut Writer) {
        writer.byte(self.fixed_flags());
        if let Some(data_type) = self.data_type() {
            writer.bytes(data_type.name.as_bytes());
        }
        if let Some(separator) = &self.collection_separator {
            writer.bytes(separator.as_bytes());
        }
        if self.zoning != Zoning::default() {
            self.zoning.encode(writer);
        }
        if let Some(feed) = self.feed {
            feed.encode(writer);
        }
        if let Some(layout) = self.layout() {
            writer.bytes(layout.to_string().as_bytes());
        }
    }

    /// Fails with `Unknown` for a layout of a later release.
    pub fn decode_fixed(&mut self, reader: &mut Reader) -> Result<(), DecodeError> {
        let flags = reader.byte()?;
        if flags & TYPED != 0 {
            self.kind = BucketKind::Typed(DataType {
                name: reader.text("a bucket's type", PLUGIN_NAME_BYTES_MAX)?,
                is_exact: flags & EXACT != 0,
            });
        }
        if flags & COLLECTIONS != 0 {
            let text = reader.text("a collection separator", SEPARATOR_BYTES_MAX)?;
            self.collection_separator = Separator::new(&text).ok();
        }
        if flags & ZONED != 0 {
            self.zoning = Zoning::decode(reader)?;
        }
        if flags & FEED != 0 {
            self.feed = Some(FeedLimits::decode(reader)?);
        }
        if flags & EDITS != 0 {
            let layout = Layout::parse(&reader.bytes("a layout", LAYOUT_BYTES_MAX)?);
            self.kind =
                BucketKind::Edits(layout.map_err(|_| DecodeError::Unknown("layout"))?.into());
        }
        self.has_caller_ids = flags & CALLER_IDS != 0;
        self.keeps_expiry = flags & KEEP_EXPIRY != 0;
        if flags == 0 || flags != self.fixed_flags() || self.check().is_err() {
            return Err(DecodeError::Malformed("a bucket's fixed properties"));
        }
        Ok(())
    }

    fn fixed_flags(&self) -> u8 {
        let bit = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
        bit(self.is_typed(), TYPED)
            | bit(self.is_exact(), EXACT)
            | bit(self.collection_separator.is_some(), COLLECTIONS)
            | bit(self.zoning != Zoning::default(), ZONED)
            | bit(self.has_caller_ids, CALLER_IDS)
            | bit(self.feed.is_some(), FEED)
            | bit(self.keeps_expiry, KEEP_EXPIRY)
            | bit(self.merges_edits(), EDITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn encoded(properties: &Properties) -> Bytes {
        let mut writer = Writer::default();
        properties.encode(&mut writer);
        writer.finish()
    }

    #[test]
    fn what_was_stored_before_there_were_warnings_and_expiry_is_still_read() {
        // n, r, w, durable, no merge on put, 1 MiB, siblings, no validator, pr, pw.
        let old = Bytes::from_static(b"\x03\x02\x02\x01\x00\x80\x80\x40\x00\x00\x00\x00");
        assert_eq!(encoded(&Properties::default()), old);
        let mut reader = Reader::new(old);
        assert_eq!(Properties::decode(&mut reader), Ok(Properties::default()));
    }

    #[test]
    fn what_is_tagged_survives_the_trip() {
        let properties = Properties {
            ack: Ack::Buffered,
            value_bytes_warn: Some(1_000),
            ttl_ms: Some(86_400_000),
            generation: 3,
            dw: Some(1),
            ..Properties::default()
        };
        let mut reader = Reader::new(encoded(&properties));
        assert_eq!(Properties::decode(&mut reader), Ok(properties));
        assert_eq!(reader.finish(), Ok(()));
    }
}
