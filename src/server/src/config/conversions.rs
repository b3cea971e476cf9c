//! Refuses a setting whose value would not be the one that was written: `weight = 2.7` would be 3, and `cluster = 1.10` "1.1".
//!
//! The `config` crate must convert between types, because variables are text, and does so without complaint.
//!
//! Invariant: it compares what was given with what the node uses, so a new setting is covered without a change here.

use super::error::ConfigError;
use config::{Value, ValueKind};
use serde_json::Value as Json;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// `given` is what the sources say, and `used` the resulting configuration.
pub fn check(given: &Value, used: &Json, file_text: &str) -> Result<(), ConfigError> {
    let (table, _) = DeTable::parse_recoverable(file_text);
    let file = Spanned::new(table.span(), DeValue::Table(table.into_inner()));
    compare("", given, used, Some(&file), file_text)
}

fn compare(
    field: &str,
    given: &Value,
    used: &Json,
    in_file: Option<&Spanned<DeValue<'_>>>,
    file_text: &str,
) -> Result<(), ConfigError> {
    match &given.kind {
        ValueKind::Table(table) => table.iter().try_for_each(|(key, value)| {
            let inner = format!("{field}.{key}");
            let in_file = in_file.and_then(|table| table.get_ref().get(key.as_str()));
            compare(&inner, value, &used[key], in_file, file_text)
        }),
        ValueKind::Array(items) => items.iter().enumerate().try_for_each(|(index, item)| {
            let in_file = in_file.and_then(|array| array.get_ref().get(index));
            compare(
                &format!("{field}[{index}]"),
                item,
                &used[index],
                in_file,
                file_text,
            )
        }),
        _ => {
            // Only a value from the file has an origin. Its spelling is lost once it is parsed.
            let spelling = given
                .origin()
                .and(in_file)
                .map(|value| &file_text[value.span()]);
            let text = given.to_string();
            let Some(problem) = problem(&text, spelling.unwrap_or(&text), used) else {
                return Ok(());
            };
            Err(ConfigError::Inexact {
                field: field.trim_start_matches('.').to_owned(),
                written: spelling.map_or_else(|| format!("{text:?}"), str::to_owned),
                problem,
            })
        }
    }
}

/// A name that a cluster already has must remain possible, so an escape such as `\u0020` passes where its character does not.
fn problem(text: &str, written: &str, used: &Json) -> Option<String> {
    let unquoted = written.trim_matches(['"', '\'']);
    let is_quoted = unquoted != written;
    let fix = match used {
        Json::Number(number) if text.parse().ok() != number.as_u64() => "give a whole number",
        Json::Bool(_) if text.parse().is_ok_and(|n: f64| n != 0.0 && n != 1.0) => {
            "give true or false"
        }
        Json::String(_) if written.contains(char::REPLACEMENT_CHARACTER) => {
            return Some("has bytes that are not UTF-8; write it in UTF-8".to_owned());
        }
        Json::String(used) if used != text => return None,
        Json::String(_) if text.trim() != text && unquoted.trim() != unquoted => {
            return Some("begins or ends with white space; remove it".to_owned());
        }
        Json::String(_) if !is_quoted && text != written => "put it in quotes",
        _ => return None,
    };
    Some(format!("would be read as {used}; {fix}"))
}
