//! One key with its values as a line of JSON, in both directions.
//!
//! Invariant: parsing a written line gives the same bytes, content types, metadata and expiry times.

use crate::lines::fields::{FieldBytes, JsonElements, JsonFields};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use rejoin_core::escape::printable_json;
use rejoin_core::limits::SIBLINGS_MAX;
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, HashMap};

const JSON: &str = "application/json";

/// A line of an import.
pub struct ImportRecord {
    pub key: Bytes,
    /// The type of the bucket that it was exported from.
    pub data_type: Option<String>,
    /// At least one; several are siblings.
    pub values: Vec<RecordValue>,
}

pub struct RecordValue {
    pub bytes: Bytes,
    /// They were written as JSON other than a string.
    pub is_json: bool,
    /// It was given as the state of a data type.
    pub is_state: bool,
    pub content_type: String,
    pub metadata: HashMap<String, String>,
    pub expiry: RecordExpiry,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RecordExpiry {
    /// The bucket's time to live applies.
    Unspecified,
    Never,
    AtMs(u64),
    AfterMs(u64),
}

impl ImportRecord {
    /// Parses a line of an export.
    pub fn parse(line: &str) -> Result<Self, String> {
        const PLAIN: &str = "for plain records, name the field that holds the key with --key-field";
        let mut fields = JsonFields::parse(line)?;
        let key = fields.take_key()?;
        let key = key.ok_or_else(|| format!("\"key\" is missing; {PLAIN}"))?;
        let data_type = fields.take_optional("type")?;
        fields.ignore(&["view", "view_base64"]);
        let values = match fields.take_elements("siblings")? {
            None => Vec::from_iter(RecordValue::take(&mut fields)?),
            Some(siblings) => RecordValue::from_siblings(siblings)?,
        };
        if values.is_empty() {
            return Err(format!("\"value\" is missing; {PLAIN}"));
        }
        fields
            .finish()
            .map_err(|error| format!("{error}; {PLAIN}"))?;
        Ok(Self {
            key,
            data_type,
            values,
        })
    }

    /// A record of another program.
    pub fn plain(key: String, content: FieldBytes, expiry: RecordExpiry) -> Self {
        let value = RecordValue {
            bytes: content.bytes,
            is_json: content.is_json,
            is_state: false,
            content_type: if content.is_json { JSON } else { "" }.to_owned(),
            metadata: HashMap::new(),
            expiry,
        };
        Self {
            key: key.into(),
            data_type: None,
            values: vec![value],
        }
    }
}

impl RecordValue {
    /// Whether storing this value would only repeat a stored one.
    pub fn matches(&self, stored: &proto::Value) -> bool {
        let is_same_expiry = match self.expiry {
            RecordExpiry::Unspecified => true,
            RecordExpiry::Never => stored.expires_at_ms.is_none(),
            RecordExpiry::AtMs(at) => stored.expires_at_ms == Some(at),
            RecordExpiry::AfterMs(_) => stored.expires_at_ms.is_some(),
        };
        is_same_expiry
            && self.bytes == stored.value
            && self.content_type == stored.content_type
            && self.metadata == stored.metadata
    }

    fn from_siblings(siblings: JsonElements<'_>) -> Result<Vec<Self>, String> {
        let mut values = Vec::new();
        let mut entries = 0;
        for sibling in siblings.0 {
            let mut fields = JsonFields::parse(sibling)?;
            let value = Self::take(&mut fields)?.ok_or("a sibling has no \"value\"")?;
            fields.finish()?;
            // An entry takes ten times the memory of its text.
            entries += value.metadata.len();
            if entries > SIBLINGS_MAX {
                return Err(format!(
                    "the siblings have more than {SIBLINGS_MAX} entries of metadata"
                ));
            }
            values.push(value);
        }
        Ok(values)
    }

    fn take(fields: &mut JsonFields<'_>) -> Result<Option<Self>, String> {
        let (content, is_state) = match (fields.take_bytes("value")?, fields.take_bytes("state")?) {
            (None, None) => return Ok(None),
            (Some(value), None) => (value, false),
            (None, Some(state)) => (state, true),
            (Some(_), Some(_)) => return Err("give \"value\" or \"state\", not both".to_owned()),
        };
        let expires_at_ms = fields.take::<Option<u64>>("expires_at_ms")?;
        let expiry = match (expires_at_ms, fields.take_optional::<u64>("ttl_ms")?) {
            (None, None) => RecordExpiry::Unspecified,
            (Some(None), None) | (None, Some(0)) => RecordExpiry::Never,
            (Some(Some(at)), None) => RecordExpiry::AtMs(at),
            (None, Some(ttl)) => RecordExpiry::AfterMs(ttl),
            (Some(_), Some(_)) => {
                return Err("give \"expires_at_ms\" or \"ttl_ms\", not both".to_owned());
            }
        };
        let implied_type = if content.is_json { JSON } else { "" };
        let content_type = fields.take_optional("content_type")?;
        Ok(Some(Self {
            bytes: content.bytes,
            is_json: content.is_json,
            is_state,
            content_type: content_type.unwrap_or_else(|| implied_type.to_owned()),
            metadata: fields.take_optional("metadata")?.unwrap_or_default(),
            expiry,
        }))
    }
}

/// The line of an export, with its line feed. `data_type` is empty for a bucket without a type.
pub fn write(item: &proto::ScanItem, data_type: &str, view: Option<&[u8]>) -> String {
    let mut fields = vec![bytes_field("key", &item.key)];
    let mut content = "value";
    if !data_type.is_empty() {
        content = "state";
        fields.push(field("type", &data_type));
        fields.extend(view.map(view_field));
    }
    with_values(fields, content, &item.values)
}

/// The lines of a page of a change feed, in the order in which they are to be applied.
pub fn write_changes(page: &proto::ChangesResponse) -> String {
    let marks = |name: &str, partitions: &[u32]| {
        String::from_iter(
            partitions
                .iter()
                .map(|partition| format!("{{{}}}\n", field(name, partition))),
        )
    };
    marks("reset", &page.resets)
        + &String::from_iter(page.changes.iter().map(write_change))
        + &marks("reset_done", &page.resets_done)
}

fn write_change(change: &proto::FeedChange) -> String {
    let mut fields = vec![
        bytes_field("key", &change.key),
        field("partition", &change.partition),
    ];
    fields.extend(change.deleted.then(|| field("deleted", &true)));
    fields.extend((!change.error.is_empty()).then(|| field("error", &change.error)));
    fields.extend(change.stale_at_ms.map(|at_ms| field("stale_at_ms", &at_ms)));
    match &change.values[..] {
        [view] if change.is_view => {
            fields.extend([
                view_field(&view.value),
                field("expires_at_ms", &view.expires_at_ms),
            ]);
            with_values(fields, "view", &[])
        }
        values => with_values(fields, "value", values),
    }
}

fn with_values(mut fields: Vec<String>, name: &str, values: &[proto::Value]) -> String {
    let mut values = Vec::from_iter(values.iter().map(|it| value_fields(name, it)));
    if values.len() <= 1 {
        fields.append(&mut values);
    } else {
        // Their stored order depends on which nodes wrote them.
        values.sort();
        fields.push(format!("\"siblings\":[{{{}}}]", values.join("},{")));
    }
    format!("{{{}}}\n", printable_json(&fields.join(",")))
}

fn value_fields(name: &str, value: &proto::Value) -> String {
    let mut fields = vec![bytes_field(name, &value.value)];
    if !value.content_type.is_empty() {
        fields.push(field("content_type", &value.content_type));
    }
    if !value.metadata.is_empty() {
        fields.push(field("metadata", &BTreeMap::from_iter(&value.metadata)));
    }
    // Also if it is null, or the value would get the time to live of the bucket that imports it.
    fields.push(field("expires_at_ms", &value.expires_at_ms));
    fields.join(",")
}

/// Nobody imports a view, so JSON is embedded for the convenience of other programs.
fn view_field(view: &[u8]) -> String {
    let is_json = |text: &str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    match std::str::from_utf8(view) {
        Ok(json) if !json.contains(char::is_control) && is_json(json) => format!("\"view\":{json}"),
        _ => bytes_field("view", view),
    }
}

/// Even JSON is written as a string, so that its bytes survive tools that reformat the line.
fn bytes_field(name: &str, bytes: &[u8]) -> String {
    let is_binary = |it: char| it.is_control() && !matches!(it, '\n' | '\r' | '\t');
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_binary) => field(name, &text),
        _ => field(&format!("{name}_base64"), &STANDARD.encode(bytes)),
    }
}

fn field(name: &str, value: &impl Serialize) -> String {
    format!("\"{name}\":{}", serde_json::json!(value))
}
