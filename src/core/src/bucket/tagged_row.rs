//! A bucket's row as a list of fields, each with a tag and a length (`docs/formats.md#the-catalog`). A new property is a new tag.
//!
//! Invariant: the tags ascend, and a field with its default value is left out. So equal properties have equal bytes, and the fields of a
//! later release come last.

use super::activation::{Activation, Retention};
use super::binding::decode_flag;
use super::feed::FeedLimits;
use super::guests::Granted;
use super::transition::Transition;
use super::zones::Zoning;
use super::{Ack, Binding, BucketKind, DataType, Policy, Properties};
use crate::codec::{DecodeError, Reader, Writer};
use crate::collection::Separator;
use crate::limits::edits::LAYOUT_BYTES_MAX;
use crate::limits::{
    CATALOG_BYTES_MAX, PLUGIN_NAME_BYTES_MAX, SEPARATOR_BYTES_MAX, VALUE_BYTES_MAX,
};
use rejoin_edits::Layout;

const LAST_TAG: u8 = 23;

impl Properties {
    pub fn encode_tagged(&self, writer: &mut Writer) {
        let defaults = Self::default();
        for tag in 1..=LAST_TAG {
            let [field, default] = [self, &defaults].map(|properties| {
                let mut field = Writer::default();
                properties.encode_field(tag, &mut field);
                field.finish()
            });
            if field != default {
                writer.byte(tag);
                writer.bytes(&field);
            }
        }
    }

    /// Leaves the fields of a later release in the reader. Fails with `Unknown` for a layout of a later release.
    pub fn decode_tagged(reader: &mut Reader) -> Result<Self, DecodeError> {
        let mut properties = Self::default();
        let mut last = 0;
        while reader.rest().first().is_some_and(|tag| *tag <= LAST_TAG) {
            let tag = reader.byte()?;
            if tag <= std::mem::replace(&mut last, tag) {
                return Err(DecodeError::Malformed("the order of a bucket's fields"));
            }
            let mut field = Reader::new(reader.bytes("a bucket's field", CATALOG_BYTES_MAX)?);
            properties.decode_field(tag, &mut field)?;
            field.finish()?;
        }
        match properties.check() {
            Ok(()) => Ok(properties),
            Err(_) => Err(DecodeError::Malformed("a bucket's properties")),
        }
    }

    fn encode_field(&self, tag: u8, writer: &mut Writer) {
        match tag {
            1 => writer.raw(&[self.n, self.r, self.w, self.pr, self.pw]),
            2 => writer.byte((self.ack == Ack::Durable).into()),
            3 if let Some(dw) = self.dw => writer.byte(dw),
            4 if self.zoning != Zoning::default() => self.zoning.encode(writer),
            5 => self.policy.encode(writer),
            6 => writer.byte(self.merge_on_put.into()),
            7 => Binding::encode_optional(self.validator.as_ref(), writer),
            8 => self.granted().encode(writer),
            9 => {
                writer.number(self.value_bytes_max as u64);
                writer.number(self.value_bytes_warn.unwrap_or(0) as u64);
            }
            10 => {
                writer.number(self.ttl_ms.unwrap_or(0));
                writer.byte(self.keeps_expiry.into());
            }
            11 => writer.number(self.generation),
            12 => self.retention.encode(writer),
            13 => self.activation.encode(writer),
            14 if self.has_merge_off() => self.encode_merge_off(writer),
            15 if let Some(transition) = &self.transition => transition.encode(writer),
            16 => encode_kind(&self.kind, writer),
            17 if let Some(separator) = &self.collection_separator => {
                writer.bytes(separator.as_bytes())
            }
            18 => writer.byte(self.has_caller_ids.into()),
            19 if let Some(feed) = self.feed => feed.encode(writer),
            20 if let Some(is_on) = self.write_tokens => writer.byte(is_on.into()),
            21 if let Some(ms) = self.keep_request_ids_ms => writer.number(ms),
            22 if self.activation.has_rollback() => {
                for past in &self.activation.past {
                    writer.byte(past.is_rolled_back.into());
                }
            }
            23 => writer.raw(&[self.hooks.upgrades.into(), self.hooks.finishes.into()]),
            _ => {}
        }
    }

    /// A field may build on those with lower tags.
    fn decode_field(&mut self, tag: u8, reader: &mut Reader) -> Result<(), DecodeError> {
        match tag {
            1 => {
                for count in [
                    &mut self.n,
                    &mut self.r,
                    &mut self.w,
                    &mut self.pr,
                    &mut self.pw,
                ] {
                    *count = reader.byte()?;
                }
            }
            2 if decode_flag(reader)? => self.ack = Ack::Durable,
            2 => self.ack = Ack::Buffered,
            3 => self.dw = Some(reader.byte()?),
            4 => self.zoning = Zoning::decode(reader)?,
            5 => self.policy = Policy::decode(reader)?,
            6 => self.merge_on_put = decode_flag(reader)?,
            7 => self.validator = Binding::decode_optional(reader)?,
            8 => self.grant(Granted::decode(reader)?),
            9 => {
                self.value_bytes_max = reader.number_max("a value limit", VALUE_BYTES_MAX)?;
                let warning = reader.number_max("a value warning", VALUE_BYTES_MAX)?;
                self.value_bytes_warn = Some(warning).filter(|bytes| *bytes > 0);
            }
            10 => {
                self.ttl_ms = Some(reader.number()?).filter(|ms| *ms > 0);
                self.keeps_expiry = decode_flag(reader)?;
            }
            11 => self.generation = reader.number()?,
            12 => self.retention = Retention::decode(reader)?,
            13 => *self.activation = Activation::decode(reader)?,
            14 => self.decode_merge_off(reader)?,
            15 => self.transition = Some(Box::new(Transition::decode(reader)?)),
            16 => self.kind = decode_kind(reader)?,
            17 => {
                let text = reader.text("a collection separator", SEPARATOR_BYTES_MAX)?;
                let separator = Separator::new(&text);
                let malformed = |_| DecodeError::Malformed("a collection separator");
                self.collection_separator = Some(separator.map_err(malformed)?);
            }
            18 => self.has_caller_ids = decode_flag(reader)?,
            19 => self.feed = Some(FeedLimits::decode(reader)?),
            20 => self.write_tokens = Some(decode_flag(reader)?),
            21 => self.keep_request_ids_ms = Some(reader.number()?),
            22 => {
                for past in &mut self.activation.past {
                    past.is_rolled_back = decode_flag(reader)?;
                }
            }
            23 => {
                self.hooks.upgrades = decode_flag(reader)?;
                self.hooks.finishes = decode_flag(reader)?;
            }
            _ => return Err(DecodeError::Malformed("the tag of a bucket's field")),
        }
        Ok(())
    }
}

fn encode_kind(kind: &BucketKind, writer: &mut Writer) {
    match kind {
        BucketKind::Values => {}
        BucketKind::Edits(layout) => {
            writer.byte(b'e');
            writer.bytes(layout.to_string().as_bytes());
        }
        BucketKind::Typed(DataType { name, is_exact }) => {
            writer.byte(if *is_exact { b'x' } else { b't' });
            writer.bytes(name.as_bytes());
        }
    }
}

fn decode_kind(reader: &mut Reader) -> Result<BucketKind, DecodeError> {
    match reader.byte()? {
        b'e' => {
            let layout = Layout::parse(&reader.bytes("a layout", LAYOUT_BYTES_MAX)?);
            let layout = layout.map_err(|_| DecodeError::Unknown("layout"))?;
            Ok(BucketKind::Edits(layout.into()))
        }
        kind @ (b't' | b'x') => Ok(BucketKind::Typed(DataType {
            name: reader.text("a bucket's type", PLUGIN_NAME_BYTES_MAX)?,
            is_exact: kind == b'x',
        })),
        _ => Err(DecodeError::Unknown("kind of bucket")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::zones::QuorumScope;
    use crate::bucket::{DocumentHooks, GuestLimits, MergeOff, ValidatorLevel, ValidatorMode};
    use crate::names::Digest;
    use bytes::Bytes;

    fn encoded(properties: &Properties) -> Bytes {
        let mut writer = Writer::default();
        properties.encode_tagged(&mut writer);
        writer.finish()
    }

    #[test]
    fn stored_fields_keep_their_bytes_and_those_of_a_later_release_are_left() {
        const STORED: &[u8] = b"\x01\x05\x05\x02\x02\0\0\x14\x01\0\x15\x02\xe8\x07";
        const LATER: &[u8] = b"\x18\x01\x07";
        let properties = Properties {
            n: 5,
            write_tokens: Some(false),
            keep_request_ids_ms: Some(1_000),
            ..Properties::default()
        };
        assert_eq!(encoded(&properties), STORED);
        let mut reader = Reader::new([STORED, LATER].concat().into());
        assert_eq!(Properties::decode_tagged(&mut reader), Ok(properties));
        assert_eq!(reader.rest(), LATER);
    }

    #[test]
    fn hooks_are_stored_as_two_flags() {
        let finishing = Properties {
            kind: BucketKind::Edits(Layout::Auto.into()),
            hooks: DocumentHooks {
                upgrades: false,
                finishes: true,
            },
            ..Properties::default()
        };
        assert!(!finishing.fits_packed_row());
        assert!(encoded(&finishing).ends_with(b"\x17\x02\0\x01"));
        let mut reader = Reader::new(encoded(&finishing));
        assert_eq!(Properties::decode_tagged(&mut reader), Ok(finishing));
    }

    #[test]
    fn rollback_is_stored_as_a_flag_for_each_past_epoch() {
        let latest = Properties {
            policy: Policy::LastWriteWins,
            merge_on_put: true,
            ..Properties::default()
        };
        let latest = latest.after(&Properties::default());
        let back = latest.rolled_back(None).unwrap();
        assert!(!back.fits_packed_row());
        assert!(encoded(&back).ends_with(b"\x16\x02\x01\0"));
        let mut reader = Reader::new(encoded(&back));
        assert_eq!(Properties::decode_tagged(&mut reader), Ok(back));
    }

    #[test]
    fn every_stored_property_is_read_back() {
        let binding = |byte| Binding {
            limits: GuestLimits {
                wall_ms: 500,
                ..GuestLimits::default()
            },
            ..Binding::new(Digest([byte; 32]))
        };
        // No `..` here, so that a new property has to be added.
        let typed = Properties {
            n: 2,
            zoning: Zoning {
                is_per_zone: true,
                quorum: QuorumScope::Local,
                write_zones: 2,
            },
            r: 1,
            w: 1,
            pr: 1,
            pw: 1,
            ack: Ack::Buffered,
            dw: Some(1),
            policy: Policy::Resolver(binding(1)),
            merge_on_put: false,
            merge_off: Some(MergeOff::Chosen),
            validator: Some(binding(2)),
            validator_mode: ValidatorMode::Warn,
            value_bytes_max: 900,
            value_bytes_warn: Some(800),
            ttl_ms: Some(700),
            keeps_expiry: true,
            write_tokens: Some(true),
            hooks: DocumentHooks::default(),
            keep_request_ids_ms: Some(600),
            generation: 4,
            retention: Retention {
                merges: 2,
                ..Retention::default()
            },
            ancestors: 3,
            activation: Box::new(Activation {
                epoch: 5,
                ..Activation::default()
            }),
            transition: Some(Box::new(Transition::placeholder())),
            kind: BucketKind::Typed(DataType {
                name: "counter".to_owned(),
                is_exact: true,
            }),
            collection_separator: Separator::new("/").ok(),
            has_caller_ids: true,
            feed: Some(FeedLimits {
                age_ms: 60_000,
                bytes: 1 << 20,
            }),
            parses_puts: false,
            has_built_in_resolver: false,
            validator_level: ValidatorLevel::Bytes,
            previous_release: Default::default(),
        };
        let with_edits = Properties {
            kind: BucketKind::Edits(Layout::Latest.into()),
            merge_on_put: true,
            policy: Policy::LastWriteWins,
            ..Properties::default()
        };
        for properties in [typed, with_edits] {
            let mut reader = Reader::new(encoded(&properties));
            assert_eq!(Properties::decode_tagged(&mut reader), Ok(properties));
            assert_eq!(reader.finish(), Ok(()));
        }
    }
}
