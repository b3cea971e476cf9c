//! Whether `plugins/script/runtime/times.js` would doubt a time. That looks at a few members of a collection, and this at all.

use super::scalar::{ScriptScalar, digits, part};
use super::timestamp::{IsoTime, may_be_timestamp, ticks_per_second};
use rejoin_json::Json;
use serde::Deserialize;
use std::ops::Range;

/// A number looks like a Unix time if it falls between the years 2001 and 2096.
const RECENT_SECONDS: Range<f64> = 1e9..4e9;

/// A place of a document at which a rule compares values.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ComparedTimes {
    kind: Comparer,
    steps: Vec<Step>,
    /// Of the times that the script's examples have there: a unit, or a timestamp with zeros for its digits.
    form: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Comparer {
    /// Compares timestamps as text.
    Extreme,
    /// Reads timestamps as instants.
    Newest,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(untagged)]
enum Step {
    Field(String),
    AllBut(Vec<String>),
}

impl ComparedTimes {
    pub fn are_sound(&self, document: &Json) -> bool {
        self.are_sound_at(&self.steps, document)
    }

    fn are_sound_at(&self, steps: &[Step], value: &Json) -> bool {
        let Some((step, rest)) = steps.split_first() else {
            return ScriptScalar::of(value).is_none_or(|scalar| self.is_sound(&scalar));
        };
        let is_sound = |inner: &Json| self.are_sound_at(rest, inner);
        match (step, value) {
            (Step::Field(name), _) => part(value, name).is_none_or(is_sound),
            (Step::AllBut(names), Json::Object(fields)) => (fields.iter())
                .all(|(name, field)| names.iter().any(|but| but == name) || is_sound(field)),
            (Step::AllBut(_), Json::Array(items)) => items.iter().all(is_sound),
            (Step::AllBut(_), Json::Scalar(_)) => true,
        }
    }

    fn is_sound(&self, scalar: &ScriptScalar) -> bool {
        match (scalar, &self.form) {
            (ScriptScalar::Number(number) | ScriptScalar::BigInt(number), Some(form)) => {
                has_unit(*number, form)
            }
            (ScriptScalar::Text(text), Some(form)) => match IsoTime::parse(text) {
                Some(time) => self.kind == Comparer::Newest || has_form(&time, form),
                None => digits(text).is_some_and(|number| has_unit(number, form)),
            },
            (ScriptScalar::Text(text), None) => {
                !may_be_timestamp(text) || IsoTime::parse(text).is_some_and(|time| is_steady(&time))
            }
            _ => true,
        }
    }
}

/// True also for a number that does not look like a time.
fn has_unit(number: f64, form: &str) -> bool {
    let Range { start, end } = RECENT_SECONDS;
    match ticks_per_second(number).filter(|ticks| (start * ticks..end * ticks).contains(&number)) {
        None => true,
        Some(1.0) => form == "seconds",
        Some(1e3) => form == "milliseconds",
        Some(1e6) => form == "microseconds",
        Some(_) => form == "nanoseconds",
    }
}

fn has_form(time: &IsoTime, form: &str) -> bool {
    let zeroed = |byte: &u8| if byte.is_ascii_digit() { b'0' } else { *byte };
    let own = time
        .local
        .iter()
        .map(zeroed)
        .chain(time.zone.iter().copied());
    own.eq(form.bytes())
}

/// Its writer seems to keep trailing zeros, and to use no local zone.
fn is_steady(time: &IsoTime) -> bool {
    matches!(time.fraction_digits, 0 | 3 | 6 | 7 | 9) && matches!(time.zone, b"" | b"Z" | b"+00:00")
}
