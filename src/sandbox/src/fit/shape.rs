//! The test of `plugins/script/runtime/shape.js`, which says what each property allows.

use super::scalar::{ScriptScalar, part};
use super::timestamp::is_iso_time;
use rejoin_json::Json;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FitShape {
    any: bool,
    null: bool,
    boolean: bool,
    integer: bool,
    number: bool,
    bigint: bool,
    unsigned: bool,
    string: bool,
    date: bool,
    words: BTreeSet<String>,
    items: Option<Box<Self>>,
    fields: Option<BTreeMap<String, Self>>,
    required: Vec<String>,
    rest: Option<Box<Self>>,
}

impl FitShape {
    pub fn admits(&self, value: &Json) -> bool {
        match value {
            _ if self.any => true,
            Json::Scalar(_) => {
                ScriptScalar::of(value).is_some_and(|scalar| self.admits_scalar(&scalar))
            }
            Json::Array(items) => (self.items.as_ref())
                .is_some_and(|shape| items.iter().all(|item| shape.admits(item))),
            Json::Object(fields) => self.fields.as_ref().is_some_and(|named| {
                let shape_of = |name: &str| named.get(name).or(self.rest.as_deref());
                (fields.iter())
                    .all(|(name, field)| shape_of(name).is_some_and(|of| of.admits(field)))
                    && self.required.iter().all(|name| part(value, name).is_some())
            }),
        }
    }

    fn admits_scalar(&self, scalar: &ScriptScalar) -> bool {
        match scalar {
            ScriptScalar::Null => self.null,
            ScriptScalar::Boolean(_) => self.boolean,
            ScriptScalar::Number(number) | ScriptScalar::BigInt(number)
                if self.unsigned && *number < 0.0 =>
            {
                false
            }
            ScriptScalar::Number(number) => self.number || (self.integer && number.fract() == 0.0),
            ScriptScalar::BigInt(_) => self.bigint,
            ScriptScalar::Text(text) => {
                self.string || self.words.contains(&**text) || (self.date && is_iso_time(text))
            }
        }
    }
}
