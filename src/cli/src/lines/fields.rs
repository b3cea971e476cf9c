//! The fields of one line of JSON Lines.
//!
//! Invariant: a field is kept as the text that the user wrote, so no number is rounded and no object is reordered.

use super::record::VALUE_RECORD_BYTES_MAX;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt::{self, Formatter};

/// A field or an element takes more memory than its text, so the length of a line does not bound them well enough.
const PARTS_MAX: usize = rejoin_core::limits::SIBLINGS_MAX;
/// The objects of one field in which MongoDB and DynamoDB write a string, and those for a number.
const STRING_WRAPPERS: [&str; 4] = ["$oid", "$uuid", "$date", "S"];
const NUMBER_WRAPPERS: [&str; 5] = [
    "$numberInt",
    "$numberLong",
    "$numberDouble",
    "$numberDecimal",
    "N",
];
/// A `$date` may hold a `$numberLong`.
const WRAPPERS_MAX: usize = 2;

/// The fields that have not been taken yet. Errors are messages for the user.
#[derive(Default)]
pub struct JsonFields<'a>(Vec<(String, &'a RawValue)>);

/// The bytes that a field stands for.
pub struct FieldBytes {
    pub bytes: Bytes,
    /// They were written as JSON other than a string.
    pub is_json: bool,
}

/// The text of a string, or a number as it is written.
pub struct Scalar {
    pub text: String,
    pub is_number: bool,
}

/// The elements of an array, as the user wrote them.
pub struct JsonElements<'a>(pub Vec<&'a str>);

impl Scalar {
    /// Also takes one out of the wrappers of other databases.
    pub fn parse(mut json: &str) -> Option<Self> {
        let mut is_number = false;
        for _ in 0..WRAPPERS_MAX {
            if !json.starts_with('{') {
                break;
            }
            let fields = JsonFields::parse(json).ok()?;
            let (name, inner) = fields.only()?;
            is_number = NUMBER_WRAPPERS.contains(&name);
            json = (is_number || STRING_WRAPPERS.contains(&name)).then_some(inner)?;
        }
        let text = serde_json::from_str(json).ok();
        is_number |= text.is_none();
        let text = text.unwrap_or_else(|| json.to_owned());
        (!is_number || is_json_number(&text)).then_some(Self { text, is_number })
    }
}

pub fn is_json_number(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && serde_json::from_str::<&RawValue>(text).is_ok_and(|raw| raw.get() == text)
}

impl FieldBytes {
    /// The text of a string, or any other JSON as it is written. `name` is the field's, for messages.
    pub fn new(name: &str, json: &str) -> Result<Self, String> {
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
        Ok(Self { bytes, is_json })
    }
}

impl<'a> JsonFields<'a> {
    pub fn parse(line: &'a str) -> Result<Self, String> {
        if !line.starts_with('{') {
            return Err("not a JSON object".to_owned());
        }
        serde_json::from_str(line).map_err(|error| {
            let cause = without_position(&error);
            format!("not a JSON object: {cause} at column {}", error.column())
        })
    }

    /// Each name with its JSON.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.0.iter().map(|(name, raw)| (name.as_str(), raw.get()))
    }

    /// The field of an object that has exactly one.
    pub fn only(&self) -> Option<(&str, &'a str)> {
        self.iter().next().filter(|_| self.0.len() == 1)
    }

    /// The JSON at a path such as `a.b`. At each level, the longest name that exists wins.
    pub fn find(&self, path: &str) -> Result<Option<&'a str>, String> {
        if let Some(json) = self.get(path)? {
            return Ok(Some(json));
        }
        for (dot, _) in path.rmatch_indices('.') {
            if let Some(Ok(inner)) = self.get(&path[..dot])?.map(Self::parse)
                && let Some(json) = inner.find(&path[dot + 1..])?
            {
                return Ok(Some(json));
            }
        }
        Ok(None)
    }

    /// Like `find`, for a field that must exist.
    pub fn require(&self, path: &str) -> Result<&'a str, String> {
        self.find(path)?.ok_or_else(|| {
            let has_it =
                |json| Self::parse(json).is_ok_and(|it| matches!(it.find(path), Ok(Some(_))));
            match self.iter().find(|(_, json)| has_it(*json)) {
                Some((name, _)) => format!("\"{path}\" is missing, but there is \"{name}.{path}\""),
                None => format!("\"{path}\" is missing"),
            }
        })
    }

    /// Removes a field and parses it. `null` is not the same as a missing field.
    pub fn take<T: Deserialize<'a>>(&mut self, name: &str) -> Result<Option<T>, String> {
        if self.get(name)?.map_or(0, str::len) > VALUE_RECORD_BYTES_MAX {
            return Err(format!(
                "\"{name}\" is longer than {VALUE_RECORD_BYTES_MAX} bytes"
            ));
        }
        self.take_unbounded(name)
    }

    /// Removes an array, which may hold many values. `null` means that it is not given.
    pub fn take_elements(&mut self, name: &str) -> Result<Option<JsonElements<'a>>, String> {
        Ok(self.take_unbounded(name)?.flatten())
    }

    /// Like `take`, for a field in which `null` means that it is not given.
    pub fn take_optional<T: Deserialize<'a>>(&mut self, name: &str) -> Result<Option<T>, String> {
        Ok(self.take::<Option<T>>(name)?.flatten())
    }

    /// The text of a string, or a number as it is written.
    pub fn take_name(&mut self, name: &str) -> Result<Option<Bytes>, String> {
        let is_number = |text: &[u8]| matches!(text.first(), Some(b'-' | b'0'..=b'9'));
        let is_floating =
            |text: &[u8]| text.ends_with(b".0") || text.iter().any(|it| b"eE".contains(it));
        match self.take_text(name)? {
            Some(field) if field.is_json && !is_number(&field.bytes) => {
                Err(format!("\"{name}\" must be a string or a number"))
            }
            Some(field) if field.is_json && is_floating(&field.bytes) => Err(format!(
                "\"{name}\" is a floating-point number such as 7.0 or 1.23E+15, which may have lost digits; write it as a string"
            )),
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

    fn get(&self, name: &str) -> Result<Option<&'a str>, String> {
        let mut found = self.iter().filter(|(field, _)| *field == name);
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => Err(format!("\"{name}\" is given twice")),
            (field, _) => Ok(field.map(|(_, json)| json)),
        }
    }

    fn take_unbounded<T: Deserialize<'a>>(&mut self, name: &str) -> Result<Option<T>, String> {
        let json = self.get(name)?;
        self.ignore(&[name]);
        json.map(serde_json::from_str)
            .transpose()
            .map_err(|error| format!("\"{name}\": {}", without_position(&error)))
    }

    fn take_text(&mut self, name: &str) -> Result<Option<FieldBytes>, String> {
        let raw = self.take::<&'a RawValue>(name)?;
        raw.map(|raw| FieldBytes::new(name, raw.get())).transpose()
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
            if fields.len() == PARTS_MAX {
                return Err(A::Error::custom(format!("more than {PARTS_MAX} fields")));
            }
            fields.push(field);
        }
        Ok(JsonFields(fields))
    }
}

impl<'de> Deserialize<'de> for JsonElements<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ElementsVisitor)
    }
}

struct ElementsVisitor;

impl<'de> Visitor<'de> for ElementsVisitor {
    type Value = JsonElements<'de>;

    fn expecting(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(raw) = array.next_element::<&RawValue>()? {
            if elements.len() == PARTS_MAX {
                return Err(A::Error::custom(format!("more than {PARTS_MAX} elements")));
            }
            elements.push(raw.get());
        }
        Ok(JsonElements(elements))
    }
}

fn one_of<T>(name: &str, text: Option<T>, binary: Option<T>) -> Result<Option<T>, String> {
    if text.is_some() && binary.is_some() {
        return Err(format!("give \"{name}\" or \"{name}_base64\", not both"));
    }
    Ok(text.or(binary))
}

/// The parser sees one line at a time, so its own line number is always 1.
pub fn without_position(error: &serde_json::Error) -> String {
    let message = error.to_string();
    match message.rsplit_once(" at line ") {
        Some((cause, _)) => cause.to_owned(),
        None => message,
    }
}
