//! The properties that are fixed when a bucket is created, and their encoding, which the zone settings, the change feed and
//! `keeps_expiry` share.
//!
//! A row that has one of them gets a tag of its own (`metadata::row`).
//!
//! Invariant: a bucket without these properties keeps the bytes of its row.

use super::feed::FeedLimits;
use super::kind::{BucketKind, DataType};
use super::zones::Zoning;
use super::{Properties, PropertiesError};
use crate::causality::lifetime::with_shared_expiry;
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::collection::Separator;
use crate::limits::edits::LAYOUT_BYTES_MAX;
use crate::limits::{PLUGIN_NAME_BYTES_MAX, SEPARATOR_BYTES_MAX};
use crate::names::BucketName;
use rejoin_edits::Layout;
use std::borrow::Cow;

const TYPED: u8 = 1;
const EXACT: u8 = 2;
const COLLECTIONS: u8 = 4;
const ZONED: u8 = 8;
const CALLER_IDS: u8 = 16;
const FEED: u8 = 32;
const KEEP_EXPIRY: u8 = 64;
/// The last flag. A later property needs a new kind of row.
const EDITS: u8 = 128;

impl Properties {
    /// An object with the expiries that hold in this bucket. Readers and writers judge it, but must not store it.
    pub fn with_expiry<'a>(&self, object: &'a Object) -> Cow<'a, Object> {
        if self.has_one_state() {
            with_shared_expiry(object)
        } else {
            Cow::Borrowed(object)
        }
    }

    /// The name under which the bucket's keys are placed, stored and sent.
    pub fn stored_name(&self, name: &BucketName) -> BucketName {
        let name = name.of(self.generation);
        match self.collection_separator {
            None => name,
            separator => name.with_separator(separator),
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

    pub(super) fn check_type(&self) -> Result<(), PropertiesError> {
        match &self.kind {
            BucketKind::Edits(_) if self.ancestors > 0 => {
                Err(PropertiesError::NotWithEdits("`ancestors`"))
            }
            BucketKind::Typed(data_type) if self.policy.resolver().is_none() => {
                Err(PropertiesError::TypeWithoutPlugin(data_type.name.clone()))
            }
            _ if self.keeps_expiry && !self.is_typed() => {
                Err(PropertiesError::KeepExpiryWithoutType)
            }
            _ => Ok(()),
        }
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
