//! The fields of one line of JSON Lines.
//!
//! Invariant: a field is kept as the text that the user wrote, so no number is rounded and no object is reordered.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt::{self, Formatter};

/// The fields that have not been taken yet. Errors are messages for the user.
pub struct JsonFields<'a>(Vec<(String, &'a RawValue)>);

/// The bytes that a field stands for.
pub struct FieldBytes {
    pub bytes: Bytes,
    /// They were written as JSON other than a string.
    pub is_json: bool,
}

impl<'a> JsonFields<'a> {
    pub fn parse(line: &'a str) -> Result<Self, String> {
        if line.starts_with('[') {
            return Err(
                "expected an object, found an array; `jq -c '.[]'` turns an array into JSON Lines"
                    .to_owned(),
            );
        }
        serde_json::from_str(line).map_err(|error| {
            let cause = without_position(&error);
            format!("not a JSON object: {cause} at column {}", error.column())
        })
    }

    /// Removes a field and parses it. `null` is not the same as a missing field.
    pub fn take<T: Deserialize<'a>>(&mut self, name: &str) -> Result<Option<T>, String> {
        let mut found = self.0.extract_if(.., |(field, _)| field.as_str() == name);
        match (found.next(), found.next()) {
            (None, _) => Ok(None),
            (Some((_, raw)), None) => serde_json::from_str(raw.get())
                .map(Some)
                .map_err(|error| format!("\"{name}\": {}", without_position(&error))),
            (Some(_), Some(_)) => Err(format!("\"{name}\" is given twice")),
        }
    }

    /// Like `take`, for a field in which `null` means that it is not given.
    pub fn take_optional<T: Deserialize<'a>>(&mut self, name: &str) -> Result<Option<T>, String> {
        Ok(self.take::<Option<T>>(name)?.flatten())
    }

    /// The text of a string, or a number as it is written.
    pub fn take_name(&mut self, name: &str) -> Result<Option<Bytes>, String> {
        let is_number = |text: &[u8]| matches!(text.first(), Some(b'-' | b'0'..=b'9'));
        match self.take_text(name)? {
            Some(field) if field.is_json && !is_number(&field.bytes) => {
                Err(format!("\"{name}\" must be a string or a number"))
            }
            field => Ok(field.map(|field| field.bytes)),
        }
    }

    /// One of `key` and `key_base64`.
    pub fn take_key(&mut self) -> Result<Option<Bytes>, String> {
        one_of("key", self.take_name("key")?, self.take_base64("key")?)
    }

    /// One of `NAME` and `NAME_base64`.
    pub fn take_bytes(&mut self, name: &str) -> Result<Option<FieldBytes>, String> {
        let binary = self.take_base64(name)?.map(|bytes| FieldBytes {
            bytes,
            is_json: false,
        });
        one_of(name, self.take_text(name)?, binary)
    }

    /// Drops fields that only inform the reader of a file.
    pub fn ignore(&mut self, names: &[&str]) {
        self.0.retain(|(name, _)| !names.contains(&name.as_str()));
    }

    /// Fails if a field is left, because its content would be lost.
    pub fn finish(self) -> Result<(), String> {
        match self.0.first() {
            None => Ok(()),
            Some((name, _)) => Err(format!("unknown field \"{name}\"")),
        }
    }

    /// The text of a string, or any other JSON as it is written.
    fn take_text(&mut self, name: &str) -> Result<Option<FieldBytes>, String> {
        let Some(raw) = self.take::<&'a RawValue>(name)? else {
            return Ok(None);
        };
        let json = raw.get();
        if json == "null" {
            return Err(format!("\"{name}\" is null"));
        }
        let is_json = !json.starts_with('"');
        let text = if is_json {
            json.to_owned()
        } else {
            serde_json::from_str(json)
                .map_err(|error| format!("\"{name}\": {}", without_position(&error)))?
        };
        let bytes = text.into();
        Ok(Some(FieldBytes { bytes, is_json }))
    }

    fn take_base64(&mut self, name: &str) -> Result<Option<Bytes>, String> {
        let name = format!("{name}_base64");
        let Some(text) = self.take_optional::<String>(&name)? else {
            return Ok(None);
        };
        match STANDARD_NO_PAD.decode(text.trim_end_matches('=')) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(_) => Err(format!("\"{name}\" is not valid base64")),
        }
    }
}

impl<'de> Deserialize<'de> for JsonFields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

/// Unlike a map, it keeps both fields of a name that is given twice.
struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = JsonFields<'de>;

    fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::new();
        while let Some(field) = map.next_entry()? {
            fields.push(field);
        }
        Ok(JsonFields(fields))
    }
}

fn one_of<T>(name: &str, text: Option<T>, binary: Option<T>) -> Result<Option<T>, String> {
    if text.is_some() && binary.is_some() {
        return Err(format!("give \"{name}\" or \"{name}_base64\", not both"));
    }
    Ok(text.or(binary))
}

/// The parser sees one line at a time, so its own line number is always 1.
fn without_position(error: &serde_json::Error) -> String {
    let message = error.to_string();
    match message.rsplit_once(" at line ") {
        Some((cause, _)) => cause.to_owned(),
        None => message,
    }
}
