//! Turns a line of an import into what its bucket is to store.
//!
//! Invariant: a record that the bucket would not return as it was given is refused before anything is sent.

use super::content::{PlainContent, ViewShape};
use super::line::{ImportRecord, PlainFields, RecordExpiry, RecordValue};
use crate::arguments::data::ImportArgs;
use crate::lines::record::Unit;
use bytes::Bytes;
use rejoin_core::limits::{CLOCK_SKEW_MS_MAX, TTL_MS_MAX, VALUE_BYTES_MAX};
use rejoin_core::names::Digest;
use rejoin_security::rfc3339::now_ms;
use rejoin_server::plugins::shipped::ShippedPlugin;
use rejoin_wire::proto::v1 as proto;

pub struct RecordParser<'a> {
    pub arguments: &'a ImportArgs,
    pub properties: &'a proto::Properties,
    /// None unless the bucket's type takes plain content.
    pub shape: Option<ViewShape>,
}

type ParsedRecord = (ImportRecord, Option<PlainContent>);

impl RecordParser<'_> {
    pub fn parse(&self, line: &str, unit: Unit) -> Result<(Bytes, ParsedRecord), String> {
        let record = match &self.arguments.key_field[..] {
            [] => ImportRecord::parse(line)?,
            key => {
                let separator = self.properties.collection_separator.as_str();
                let fields = PlainFields {
                    key,
                    separator: if separator.is_empty() { "/" } else { separator },
                    value: self.arguments.value_field.as_deref(),
                };
                let record = ImportRecord::parse_plain(line, &fields)?;
                if record.values[0].bytes.len() > VALUE_BYTES_MAX {
                    return Err(too_large());
                }
                record
            }
        };
        self.check(&record)?;
        let content = self.content(&record, unit)?;
        Ok((record.key.clone(), (record, content)))
    }

    /// None if the record is put as it is. The states of the shipped types are never text.
    fn content(&self, record: &ImportRecord, unit: Unit) -> Result<Option<PlainContent>, String> {
        let (Some(shape), [value]) = (self.shape, &record.values[..]) else {
            return Ok(None);
        };
        let Some(text) = str::from_utf8(&value.bytes)
            .ok()
            .filter(|_| !value.is_state)
        else {
            return Ok(None);
        };
        if !value.metadata.is_empty() {
            return Err("an operation cannot store \"metadata\"".to_owned());
        }
        if text.len() > VALUE_BYTES_MAX {
            return Err(too_large());
        }
        let content = if value.is_json {
            PlainContent::new(shape, text)
        } else if unit == Unit::Row {
            PlainContent::of_cell(shape, text)
        } else {
            PlainContent::new(shape, &serde_json::Value::from(text).to_string())
        };
        let is_whole_record =
            !self.arguments.key_field.is_empty() && self.arguments.value_field.is_none();
        let advice = if is_whole_record {
            "; name its field with --value-field"
        } else {
            ""
        };
        content.map(Some).map_err(|error| error + advice)
    }

    /// Refuses a record that the bucket would store, but not return as it is.
    fn check(&self, record: &ImportRecord) -> Result<(), String> {
        let data_type = &self.properties.r#type;
        if let Some(exported) = record.data_type.as_ref().filter(|it| *it != data_type) {
            return Err(format!(
                "the record has the type {exported}; import it into a bucket that was created with --type {exported}"
            ));
        }
        if data_type.is_empty() && record.values.iter().any(|value| value.is_state) {
            return Err("the record has a state, but the bucket has no type".to_owned());
        }
        if record.values.len() > 1 && self.properties.policy() == proto::Policy::LastWriteWins {
            return Err(
                "the record has siblings, of which a last-write-wins bucket would keep only one"
                    .to_owned(),
            );
        }
        let latest = now_ms() + TTL_MS_MAX + CLOCK_SKEW_MS_MAX;
        let is_too_late =
            |it: &RecordValue| matches!(it.expiry, RecordExpiry::AtMs(at) if at > latest);
        if record.values.iter().any(is_too_late) {
            return Err(
                "\"expires_at_ms\" is more than ten years ahead; use null for no expiry".to_owned(),
            );
        }
        Ok(())
    }
}

/// An uploaded type may have the name of a shipped one, so the plugin's digest decides.
pub fn view_shape(properties: &proto::Properties) -> Option<ViewShape> {
    let digest = Digest::parse(&properties.resolver.as_ref()?.plugin)?;
    let type_name = ShippedPlugin::by_any_version(digest)?.type_name?;
    ViewShape::of_shipped(type_name).filter(|_| !properties.r#type.is_empty())
}

fn too_large() -> String {
    format!("the value has more than {VALUE_BYTES_MAX} bytes, the limit of a value")
}
