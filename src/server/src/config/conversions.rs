//! Finds the settings whose value is not the one that was written: `weight = 2.7` is 3, and `cluster = 1.10` is "1.1".
//!
//! The `config` crate converts between types without complaint. Released nodes run with the results, so they are reported
//! and not refused.
//!
//! Invariant: it compares what was given with what the node uses, so a new setting is covered without a change here.

use config::{Value, ValueKind};
use serde_json::Value as Json;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// One warning for each lossy conversion. `given` is what the sources say, `used` the resulting configuration.
pub fn warnings(given: &Value, used: &Json, file_text: &str) -> Vec<String> {
    let file = DeTable::parse(file_text)
        .ok()
        .map(|table| Spanned::new(table.span(), DeValue::Table(table.into_inner())));
    let mut comparison = ValueComparison {
        file_text,
        warnings: Vec::new(),
    };
    comparison.compare("", given, used, file.as_ref());
    comparison.warnings.sort();
    comparison.warnings
}

struct ValueComparison<'a> {
    file_text: &'a str,
    warnings: Vec<String>,
}

impl ValueComparison<'_> {
    fn compare(
        &mut self,
        field: &str,
        given: &Value,
        used: &Json,
        in_file: Option<&Spanned<DeValue<'_>>>,
    ) {
        match &given.kind {
            ValueKind::Table(table) => {
                for (key, value) in table {
                    let inner = if field.is_empty() {
                        key.clone()
                    } else {
                        format!("{field}.{key}")
                    };
                    let in_file = in_file.and_then(|table| table.get_ref().get(key.as_str()));
                    self.compare(&inner, value, &used[key.as_str()], in_file);
                }
            }
            ValueKind::Array(items) => {
                for (index, item) in items.iter().enumerate() {
                    let in_file = in_file.and_then(|array| array.get_ref().get(index));
                    self.compare(&format!("{field}[{index}]"), item, &used[index], in_file);
                }
            }
            ValueKind::String(text) => {
                let problem = problem_of_text(text, used);
                self.warnings.extend(
                    problem.map(|problem| format!("`{field}` is {text:?}, which {problem}")),
                );
            }
            kind => {
                // Only the file has numbers, and their spelling is lost once it is parsed.
                let written = in_file.and_then(|value| self.file_text.get(value.span()));
                if let Some(written) = written
                    && let Some(fix) = fix_for_literal(kind, written, used)
                {
                    self.warnings.push(format!(
                        "`{field}` is {written}, which is read as {used}; {fix}"
                    ));
                }
            }
        }
    }
}

fn problem_of_text(text: &str, used: &Json) -> Option<String> {
    match used {
        Json::Number(_) if text.parse::<u64>().is_err() => {
            Some(format!("is read as {used}; give a whole number"))
        }
        Json::String(_) if text.contains(char::REPLACEMENT_CHARACTER) => {
            Some("has U+FFFD in place of bytes that are not UTF-8; write it in UTF-8".to_owned())
        }
        Json::String(used) if used == text && text.trim() != text => {
            Some("begins or ends with white space; that is part of the value".to_owned())
        }
        _ => None,
    }
}

/// What to write in place of a number or a boolean that is not used as it stands.
fn fix_for_literal(given: &ValueKind, written: &str, used: &Json) -> Option<&'static str> {
    let converted = given.to_string();
    match used {
        Json::Number(number) if number.to_string() != converted => Some("give a whole number"),
        Json::Bool(_) if !matches!(converted.as_str(), "true" | "false" | "0" | "1") => {
            Some("give true or false")
        }
        Json::String(text) if *text == converted && text != written => Some("put it in quotes"),
        _ => None,
    }
}
