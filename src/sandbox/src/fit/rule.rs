//! Whether a rule of `plugins/script/rules/rules.js` merges a value with itself.

use super::scalar::{ScriptScalar, digits, part};
use super::timestamp::{is_iso_time, ticks_per_second};
use rejoin_edits::{DocumentError, is_blank_id};
use rejoin_json::Json;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", deny_unknown_fields)]
pub enum FitRule {
    Extreme,
    Time,
    Steps {
        steps: Vec<Value>,
    },
    Union,
    Newest {
        field: String,
    },
    Same,
    Edited,
    Record {
        fields: BTreeMap<String, Self>,
        inner: Box<Self>,
    },
    ById {
        field: String,
        inner: Box<Self>,
    },
    /// A function of the user's.
    Own,
}

impl FitRule {
    pub fn takes(&self, value: &Json) -> bool {
        match (self, value) {
            (_, Json::Scalar("null"))
            | (Self::Same | Self::Edited, _)
            | (Self::Extreme, Json::Scalar(_))
            | (Self::Union, Json::Array(_)) => true,
            (Self::Time, _) => ScriptScalar::of(value).is_some_and(|time| is_time(&time)),
            (Self::Steps { steps }, _) => ScriptScalar::of(value)
                .is_some_and(|scalar| steps.iter().any(|step| is_step(step, &scalar))),
            (Self::Newest { field }, _) => match part(value, field).and_then(ScriptScalar::of) {
                Some(ScriptScalar::Number(_) | ScriptScalar::BigInt(_)) => true,
                Some(text @ ScriptScalar::Text(_)) => is_time(&text),
                _ => false,
            },
            (Self::Record { fields, inner }, Json::Object(given)) => (given.iter())
                .all(|(name, field)| fields.get(&**name).unwrap_or(inner).takes(field)),
            (Self::ById { field, inner }, Json::Array(items)) => {
                let mut ids = BTreeSet::new();
                items.iter().all(|item| {
                    let id = part(item, field).map(Json::canonical);
                    id.is_some_and(|id| !is_blank_id(&id) && ids.insert(id)) && inner.takes(item)
                })
            }
            _ => false,
        }
    }

    /// Fails for an item under `byId` whose id is null or empty.
    pub fn check_ids(&self, value: &Json) -> Result<(), DocumentError> {
        match (self, value) {
            (Self::Record { fields, inner }, Json::Object(given)) => {
                given.iter().try_for_each(|(name, field)| {
                    let rule = fields.get(&**name).unwrap_or(inner);
                    rule.check_ids(field).map_err(|error| error.within(name))
                })
            }
            (Self::ById { field, inner }, Json::Array(items)) => {
                items.iter().try_for_each(|item| {
                    if part(item, field).is_some_and(|id| is_blank_id(&id.canonical())) {
                        return Err(DocumentError::BlankId {
                            path: String::new(),
                            id: field.clone(),
                        });
                    }
                    inner.check_ids(item).map_err(|error| error.within("*"))
                })
            }
            _ => Ok(()),
        }
    }
}

fn is_time(scalar: &ScriptScalar) -> bool {
    match scalar {
        ScriptScalar::Number(time) | ScriptScalar::BigInt(time) => {
            ticks_per_second(*time).is_some()
        }
        ScriptScalar::Text(text) => digits(text).is_some() || is_iso_time(text),
        ScriptScalar::Null | ScriptScalar::Boolean(_) => false,
    }
}

fn is_step(step: &Value, scalar: &ScriptScalar) -> bool {
    match scalar {
        ScriptScalar::Boolean(given) => step.as_bool() == Some(*given),
        // `serde_json` may read the last digit of a fraction differently.
        ScriptScalar::Number(given) => step.as_i64().is_some_and(|step| step as f64 == *given),
        ScriptScalar::Text(given) => step.as_str() == Some(given),
        ScriptScalar::Null | ScriptScalar::BigInt(_) => false,
    }
}
