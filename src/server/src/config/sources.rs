//! Merges the sources of a configuration: the file, the environment and the flags, in rising order of precedence.
//!
//! Checks no values.
//!
//! Invariant: every field has a variable, because the names come from the types. `unknown_variables` judges the others.

use super::error::ConfigError;
use super::file::ConfigFile;
use config::{Map, Source, Value};
use serde::de::value::Error;
use serde::de::{DeserializeOwned, Error as _, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};

/// The fields whose variable is a list with commas.
const LISTS: [&str; 2] = ["seeds", "cors_origins"];
/// The fields without a default.
const REQUIRED: [&str; 2] = ["node", "data"];

/// The values that the sources give to these fields. A field of a table is named like `tls.key`.
pub fn merge(
    fields: &[String],
    file: Option<&ConfigFile>,
    flags: Vec<(&str, Value)>,
) -> Result<config::Config, ConfigError> {
    let mut builder = config::Config::builder();
    if let Some(file) = file {
        builder = builder.add_source(FileValues(file.values()?));
    }
    for field in fields {
        if let Some(text) = read_variable(field)? {
            builder = builder.set_override(field, parse(field, &text)?)?;
        }
    }
    for (field, value) in flags {
        builder = builder.set_override(field, value)?;
    }
    let merged = builder.build()?;
    for field in fields {
        refuse_unit_in_name(field, &merged)?;
    }
    for field in REQUIRED {
        if merged.get::<Value>(field).is_err() {
            let variable = variable(field);
            return Err(ConfigError::Missing { field, variable });
        }
    }
    Ok(merged)
}

/// The contents of a file that has been read.
#[derive(Debug, Clone)]
struct FileValues(Map<String, Value>);

impl Source for FileValues {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, config::ConfigError> {
        Ok(self.0.clone())
    }
}

/// The environment variable of a field.
pub fn variable(field: &str) -> String {
    match field {
        "access.audit_file" => "REJOIN_AUDIT_FILE".to_owned(),
        _ => format!("REJOIN_{}", field.to_uppercase().replace('.', "_")),
    }
}

fn read_variable(field: &str) -> Result<Option<String>, ConfigError> {
    let variable = variable(field);
    let text = std::env::var_os(&variable).map(|text| text.into_string());
    text.transpose()
        .map_err(|_| ConfigError::NotText { variable })
}

/// The value of a field, from the text of its variable.
fn parse(field: &str, text: &str) -> Result<Value, ConfigError> {
    let member = |(node, location): (String, String)| {
        let (peer, zone) = location.split_once('@').unwrap_or((&location, ""));
        let fields = [("node", node.as_str()), ("peer", peer), ("zone", zone)];
        Map::from(fields.map(|(name, text)| (name.to_owned(), text.to_owned())))
    };
    Ok(match field {
        "members" => Vec::from_iter(pairs(field, text)?.into_iter().map(member)).into(),
        "routes" => {
            let mut routes = Map::<String, String>::new();
            for (node, address) in pairs(field, text)? {
                if routes.insert(node.clone(), address).is_some() {
                    return Err(ConfigError::RepeatedRoute(node));
                }
            }
            routes.into()
        }
        _ if LISTS.contains(&field) => Vec::from_iter(items(text)).into(),
        _ => text.into(),
    })
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    let items = text.split(',').map(str::trim);
    items.filter(|item| !item.is_empty())
}

/// Parses `n1=host:7101,n2=host:7101`.
fn pairs(field: &str, text: &str) -> Result<Vec<(String, String)>, ConfigError> {
    let pair = |item: &str| match item.split_once('=') {
        Some((node, address)) => Ok((node.to_owned(), address.to_owned())),
        None => Err(ConfigError::NoPair {
            variable: variable(field),
            found: item.to_owned(),
        }),
    };
    items(text).map(pair).collect()
}

/// Refuses a variable with a unit in its name, such as `REJOIN_SYNC_TIMEOUT_MS`.
pub fn refuse_unit_in_variable(field: &str) -> Result<(), ConfigError> {
    let found = format!("{field}_ms");
    match read_variable(&found)? {
        Some(ms) => Err(ConfigError::UnitInName {
            found: variable(&found),
            fix: format!("{}={ms}ms", variable(field)),
        }),
        None => Ok(()),
    }
}

/// The same for a name in the file, such as `sync_timeout_ms`.
fn refuse_unit_in_name(field: &str, merged: &config::Config) -> Result<(), ConfigError> {
    let found = format!("{field}_ms");
    match merged.get_string(&found) {
        Ok(ms) => Err(ConfigError::UnitInName {
            found,
            fix: format!("{field} = \"{ms}ms\""),
        }),
        Err(_) => Ok(()),
    }
}

/// The names under which serde reads the fields of a struct.
pub fn fields_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names: &[&str] = &[];
    // It always fails: the names are all that is wanted.
    drop(T::deserialize(FieldNames(&mut names)));
    names
}

/// A deserializer that notes the field names that a struct announces.
struct FieldNames<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("there is no value"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq
        tuple tuple_struct map enum identifier ignored_any
    }
}
