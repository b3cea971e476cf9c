//! Turns a line of an import into what its bucket is to store.
//!
//! Invariant: a record that the bucket would not return as it was given is refused before anything is sent.

use super::column::{NumberStyle, ValueColumn};
use super::content::{PlainContent, ViewShape};
use super::expiry::{self, EPOCH_SECONDS};
use super::key::{KeyMaker, KeyRecipe};
use super::line::{ImportRecord, RecordExpiry};
use crate::arguments::data::{
    HeadersChoice, IfExists, ImportArgs, LifetimeUnit, NumbersChoice, QuotesChoice, SpacesChoice,
};
use crate::lines::fields::{FieldBytes, JsonFields, Scalar, is_json_number};
use crate::lines::notes::InputNotes;
use crate::lines::options::InputOptions;
use crate::lines::record::{
    InputRecord, KEY_RECORD_BYTES_MAX, Place, RecordOrigin, VALUE_RECORD_BYTES_MAX,
};
use bytes::Bytes;
use rejoin_core::limits::{CLOCK_SKEW_MS_MAX, TTL_MS_MAX, VALUE_BYTES_MAX};
use rejoin_core::names::Digest;
use rejoin_security::rfc3339::now_ms;
use rejoin_server::plugins::shipped::ShippedPlugin;
use rejoin_wire::proto::v1 as proto;

/// So many records are searched for a field that looks like an expiry, and then one in so many.
const EXPIRY_SAMPLE: u64 = 1000;

pub struct RecordParser<'a> {
    arguments: &'a ImportArgs,
    properties: &'a proto::Properties,
    /// None unless the bucket's type takes plain content.
    shape: Option<ViewShape>,
    notes: InputNotes,
    keys: KeyMaker<'a>,
    column: ValueColumn,
    /// The column has seen the records up to this number.
    observed: u64,
    seeks_expiry: bool,
}

pub type ParsedRecord = (ImportRecord, Option<PlainContent>);

impl<'a> RecordParser<'a> {
    /// Also returns how the input is to be read.
    pub fn new(
        arguments: &'a ImportArgs,
        properties: &'a proto::Properties,
        shape: Option<ViewShape>,
    ) -> (Self, InputOptions) {
        let numbers = match arguments.numbers {
            None => NumberStyle::Unknown,
            Some(NumbersChoice::DecimalPoint) => NumberStyle::DecimalMark('.'),
            Some(NumbersChoice::DecimalComma) => NumberStyle::DecimalMark(','),
            Some(NumbersChoice::Text) => NumberStyle::Text,
        };
        let paths = &arguments.key_field;
        let options = InputOptions {
            record_bytes_max: if paths.is_empty() {
                KEY_RECORD_BYTES_MAX
            } else {
                VALUE_RECORD_BYTES_MAX
            },
            encoding: arguments.encoding,
            columns: named_fields(arguments),
            records: arguments.records.clone(),
            is_joined: arguments.headers.map(|it| it == HeadersChoice::Joined),
            has_quotes: arguments.quotes.map(|it| it == QuotesChoice::Csv),
            has_escapes: arguments.quotes == Some(QuotesChoice::Backslash),
            trims: arguments.spaces.map(|it| it == SpacesChoice::Trim),
            notes: InputNotes::default(),
        };
        let separator = properties.collection_separator.as_str();
        let parser = Self {
            arguments,
            properties,
            shape,
            notes: options.notes.clone(),
            keys: KeyMaker::new(KeyRecipe {
                paths,
                separator: if separator.is_empty() { "/" } else { separator },
                digits: arguments.key_digits,
                trims: options.trims,
                numbers,
            }),
            column: ValueColumn::new(numbers),
            observed: 0,
            seeks_expiry: arguments.ttl_ms.is_none(),
        };
        (parser, options)
    }

    /// Looks at a record before its turn, so that an odd value is known as such even if it comes first.
    pub fn observe(&mut self, record: &InputRecord) {
        self.observed = record.place.number;
        let Ok(line) = &record.text else { return };
        let path = self.arguments.value_field.as_deref().unwrap_or("value");
        let field = JsonFields::parse(line).and_then(|fields| fields.require(path));
        if let Some(value) = Scalar::parse(field.unwrap_or(line)) {
            self.column.observe(&value);
        }
    }

    pub fn parse(
        &mut self,
        line: &str,
        place: Place,
        origin: &RecordOrigin,
    ) -> Result<(Bytes, ParsedRecord), String> {
        let notes = self.notes.clone();
        let warn = |warning: &str| notes.warn(place, warning);
        let record = if self.arguments.key_field.is_empty() {
            let record = ImportRecord::parse(line)?;
            record
                .values
                .iter()
                .try_for_each(|it| check_unit(it.expiry))?;
            record
        } else {
            self.plain(line, place, origin, &warn)?
        };
        self.check(&record)?;
        let content = self.content(&record, place, origin, &warn)?;
        Ok((record.key.clone(), (record, content)))
    }

    /// Any JSON object, of which all or one field becomes the value unchanged. A member of a map may be any JSON.
    fn plain(
        &mut self,
        line: &str,
        place: Place,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Result<ImportRecord, String> {
        let is_member = matches!(origin, RecordOrigin::Member { .. });
        let fields = match JsonFields::parse(line) {
            Ok(fields) => fields,
            Err(_) if is_member && serde_json::from_str::<serde::de::IgnoredAny>(line).is_ok() => {
                JsonFields::default()
            }
            Err(error) if is_member || line.starts_with(['{', '[']) => return Err(error),
            Err(error) => {
                let columns = named_fields(self.arguments);
                return Err(format!(
                    "{error}, and no header has the columns {columns:?}"
                ));
            }
        };
        let key = self.keys.key(&fields, origin, warn)?;
        let content = match &self.arguments.value_field {
            Some(path) => FieldBytes::new(path, fields.require(path)?)?,
            None => FieldBytes::new(&key, line)?,
        };
        if content.bytes.len() > VALUE_BYTES_MAX {
            return Err(too_large());
        }
        Ok(ImportRecord::plain(
            key,
            content,
            self.expiry(&fields, place, warn)?,
        ))
    }

    fn expiry(
        &mut self,
        fields: &JsonFields<'_>,
        place: Place,
        warn: &dyn Fn(&str),
    ) -> Result<RecordExpiry, String> {
        let ttl_ms = self.arguments.ttl_ms;
        let Some(path) = &self.arguments.expiry_field else {
            if self.seeks_expiry
                && (place.number < EXPIRY_SAMPLE || place.number.is_multiple_of(EXPIRY_SAMPLE))
                && let Some(path) = expiry::likely_field(fields, 0)
            {
                self.seeks_expiry = false;
                warn(&format!(
                    "\"{path}\" looks like an expiry, but is not used as one; choose with --expiry-field {path} or --ttl"
                ));
            }
            return Ok(match ttl_ms {
                None => RecordExpiry::Unspecified,
                Some(0) => RecordExpiry::Never,
                Some(ttl) => RecordExpiry::AfterMs(ttl),
            });
        };
        let Some(json) = fields.find(path)? else {
            warn(&format!(
                "records without \"{path}\" expire only if the bucket has a time to live"
            ));
            return Ok(RecordExpiry::Unspecified);
        };
        if let Some(unit) = self.arguments.lifetime_in {
            return lifetime(path, json, unit, warn);
        }
        let at = match expiry::parse(json, warn) {
            Some(RecordExpiry::AtMs(at)) => at.saturating_add(ttl_ms.unwrap_or(0)),
            Some(other) => return Ok(other),
            None => {
                return Err(format!(
                    "\"{path}\" is neither a time since 1970 nor one such as 2030-01-31T12:00:00Z; for a duration, give --lifetime-in"
                ));
            }
        };
        if at > now_ms() + TTL_MS_MAX {
            warn(&format!(
                "records whose \"{path}\" is more than ten years ahead are stored without an expiry; if it is a duration, add --lifetime-in"
            ));
            return Ok(RecordExpiry::Never);
        }
        if at <= now_ms() && ttl_ms.is_none() {
            // As seconds since 1970, a week in milliseconds is in 1989.
            let is_count = !json.contains("$date")
                && Scalar::parse(json).is_some_and(|it| is_json_number(it.text.trim()));
            if is_count && at.saturating_add(TTL_MS_MAX) < now_ms() {
                return Err(format!(
                    "\"{path}\" is a duration, or a time more than ten years ago; give --lifetime-in for a duration, or remove the record"
                ));
            }
            let fate = match self.arguments.if_exists {
                Some(IfExists::Replace) => "delete their keys",
                _ => "are left out",
            };
            warn(&format!(
                "records whose \"{path}\" has passed {fate}; if their life begins at that time, add --ttl, and if it is a duration, --lifetime-in"
            ));
        }
        Ok(RecordExpiry::AtMs(at))
    }

    /// None if the record is put as it is. The states of the shipped types are never text.
    fn content(
        &mut self,
        record: &ImportRecord,
        place: Place,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Result<Option<PlainContent>, String> {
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
        let mut json = if value.is_json {
            text.to_owned()
        } else {
            serde_json::Value::from(text).to_string()
        };
        if matches!(shape, ViewShape::Count | ViewShape::Offer)
            && let Some(scalar) = Scalar::parse(&json)
        {
            if place.number > self.observed {
                self.column.observe(&scalar);
            }
            json = match shape {
                ViewShape::Count => self.column.count(&scalar, origin, warn)?,
                _ => self.column.offer(&scalar, origin, warn)?,
            };
        }
        let content = PlainContent::new(shape, &json);
        if content.as_ref().is_ok_and(PlainContent::has_wrappers) {
            warn(
                "wrappers such as {\"S\": ...} or {\"$numberInt\": ...} stay inside a set or map; export plain JSON to avoid them",
            );
        }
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
        Ok(())
    }
}

fn named_fields(arguments: &ImportArgs) -> Vec<String> {
    let fields = arguments.key_field.iter().chain(&arguments.value_field);
    fields.chain(&arguments.expiry_field).cloned().collect()
}

/// Refuses a time since 1970 that was given as the time that remains.
fn lifetime(
    path: &str,
    json: &str,
    unit: LifetimeUnit,
    warn: &dyn Fn(&str),
) -> Result<RecordExpiry, String> {
    let unit_ms = match unit {
        LifetimeUnit::Seconds => 1000,
        LifetimeUnit::Milliseconds => 1,
    };
    match expiry::parse_lifetime(json, unit_ms, warn) {
        None => Err(format!(
            "\"{path}\" is not a number, which --lifetime-in needs"
        )),
        Some(RecordExpiry::AfterMs(ms)) if ms.abs_diff(now_ms()) <= TTL_MS_MAX => Err(format!(
            "\"{path}\" looks like a time since 1970; leave out --lifetime-in"
        )),
        Some(RecordExpiry::AfterMs(ms)) if ms > TTL_MS_MAX => {
            warn(&format!(
                "records whose \"{path}\" is more than ten years are stored without an expiry; check --lifetime-in"
            ));
            Ok(RecordExpiry::Never)
        }
        Some(expiry) => Ok(expiry),
    }
}

/// Refuses an `expires_at_ms` that was not meant in milliseconds.
fn check_unit(expiry: RecordExpiry) -> Result<(), String> {
    let fault = match expiry {
        RecordExpiry::AtMs(at) if EPOCH_SECONDS.contains(&at) => {
            "seems to be in seconds; multiply it by 1000"
        }
        RecordExpiry::AtMs(at) if at > now_ms() + TTL_MS_MAX + CLOCK_SKEW_MS_MAX => {
            "is more than ten years ahead; use null for no expiry"
        }
        RecordExpiry::AtMs(at) if at < EPOCH_SECONDS.start => {
            "is in 1970; use \"ttl_ms\" for a duration, and null for no expiry"
        }
        _ => return Ok(()),
    };
    Err(format!("\"expires_at_ms\" {fault}"))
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
