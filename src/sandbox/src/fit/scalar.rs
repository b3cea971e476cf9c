//! A scalar of a document, as JavaScript holds it.

use rejoin_json::{Json, unquote};
use std::borrow::Cow;

const SAFE_INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

#[derive(Debug, PartialEq)]
pub enum ScriptScalar<'a> {
    Null,
    Boolean(bool),
    Number(f64),
    /// An integer beyond 2^53, by its nearest double.
    BigInt(f64),
    Text(Cow<'a, str>),
}

impl<'a> ScriptScalar<'a> {
    /// None for an array or an object.
    pub fn of(value: &Json<'a>) -> Option<Self> {
        let Json::Scalar(token) = *value else {
            return None;
        };
        Some(match token {
            "null" => Self::Null,
            "true" => Self::Boolean(true),
            "false" => Self::Boolean(false),
            _ if token.starts_with('"') => Self::Text(unquote(token).ok()?),
            _ => match token.parse::<f64>().ok()? {
                large if large.abs() > SAFE_INTEGER_MAX && !token.contains(['.', 'e', 'E']) => {
                    Self::BigInt(large)
                }
                // Without a negative zero.
                number => Self::Number(number + 0.0),
            },
        })
    }
}

/// The value of an object's field.
pub fn part<'j, 'a>(object: &'j Json<'a>, name: &str) -> Option<&'j Json<'a>> {
    let Json::Object(fields) = object else {
        return None;
    };
    let found = fields.iter().find(|(own, _)| own == name);
    found.map(|(_, value)| value)
}

/// The number in a string of digits alone, if it is short enough for every rule that reads such strings.
pub fn digits(text: &str) -> Option<f64> {
    let is_plain = text.len() < 20 && text.bytes().all(|byte| byte.is_ascii_digit());
    is_plain.then(|| text.parse().ok())?
}
