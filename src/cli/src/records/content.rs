//! Plain content for a bucket of a shipped type: a count, an array or an object, and the operation that stores it.
//!
//! Invariant: the operation holds the user's JSON as it was written.

use super::number::{ExactDecimal, written_out};
use crate::lines::fields::{JsonElements, JsonFields, Scalar, is_json_number};
use serde_json::Value;
use serde_json::value::RawValue;

/// Deeper values are compared as text.
const DEPTH_MAX: usize = 40;

/// What the view of a shipped type looks like.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ViewShape {
    Count,
    Set,
    Map,
    Cart,
    /// Of `max` and `min`.
    Offer,
}

/// What a key is to show.
pub struct PlainContent {
    shape: ViewShape,
    json: String,
}

impl ViewShape {
    /// None for a type that takes only states.
    pub fn of_shipped(type_name: &str) -> Option<Self> {
        Some(match type_name {
            "counter" => Self::Count,
            "set" => Self::Set,
            "map" | "lww-map" => Self::Map,
            "cart" => Self::Cart,
            "max" | "min" => Self::Offer,
            _ => return None,
        })
    }
}

impl PlainContent {
    /// `text` is JSON, or for a count or a collection also a string that holds JSON.
    pub fn new(shape: ViewShape, text: &str) -> Result<Self, String> {
        let json = match shape {
            ViewShape::Count => Scalar::parse(text)
                .and_then(|count| {
                    written_out(&count.text)
                        .unwrap_or(count.text)
                        .trim()
                        .parse::<i64>()
                        .ok()
                })
                .map(|count| count.to_string())
                .ok_or("a counter takes an integer of 64 bits, without separators or a fraction")?,
            ViewShape::Offer => match Scalar::parse(text) {
                Some(offer) if offer.is_number => offer.text,
                Some(offer) => Value::from(offer.text).to_string(),
                None => Err("an offer is a number or a string")?,
            },
            ViewShape::Set => embedded(text, '[')
                .or_else(|| dynamo_set(text))
                .ok_or("a set takes an array")?,
            ViewShape::Map => embedded(text, '{').ok_or("a map takes an object")?,
            ViewShape::Cart => {
                let cart = embedded(text, '{').ok_or("a cart takes an object of quantities")?;
                items(&cart).unwrap_or(&cart).to_owned()
            }
        };
        Ok(Self { shape, json })
    }

    pub fn json(&self) -> &str {
        &self.json
    }

    /// Whether a member is still in a wrapper of MongoDB or DynamoDB.
    pub fn has_wrappers(&self) -> bool {
        let is_wrapped = |json: &str| json.starts_with('{') && Scalar::parse(json).is_some();
        if let Ok(fields) = JsonFields::parse(&self.json) {
            return fields
                .only()
                .is_some_and(|(name, json)| name == "M" && json.starts_with('{'))
                || fields.iter().any(|(_, json)| is_wrapped(json));
        }
        serde_json::from_str(&self.json)
            .is_ok_and(|it: JsonElements<'_>| it.0.into_iter().any(is_wrapped))
    }

    /// The operation that gives an empty key this content.
    pub fn creation(&self) -> String {
        let name = match self.shape {
            ViewShape::Count => "increment",
            ViewShape::Set => "add",
            ViewShape::Map | ViewShape::Cart => "set",
            ViewShape::Offer => "offer",
        };
        format!("{{\"{name}\":{}}}", self.json)
    }

    /// The operation that gives any key this content. An offer cannot be taken back.
    pub fn replacement(&self) -> Option<String> {
        let removal = match self.shape {
            ViewShape::Count => "reset",
            ViewShape::Set | ViewShape::Map | ViewShape::Cart => "clear",
            ViewShape::Offer => return None,
        };
        Some(format!("{{\"{removal}\":true,{}", &self.creation()[1..]))
    }

    /// Whether a key with this view has the content already.
    pub fn is_shown_by(&self, view: &[u8]) -> bool {
        self.meaning(&self.json) == self.meaning(&String::from_utf8_lossy(view))
    }

    /// Equal for views of this shape that mean the same.
    pub fn meaning(&self, json: &str) -> Vec<String> {
        match self.shape {
            ViewShape::Set => sorted(elements(json, 0)),
            ViewShape::Cart => {
                let mut lines = members(items(json).unwrap_or(json), 0);
                lines.retain(|line| !line.ends_with(":0e0"));
                lines
            }
            _ => vec![canonical(json, 0)],
        }
    }
}

/// JSON that begins with `opening`, also from inside a string, as a cell of a table has it.
fn embedded(text: &str, opening: char) -> Option<String> {
    let text = serde_json::from_str(text).unwrap_or_else(|_| text.to_owned());
    let json = serde_json::from_str::<&RawValue>(&text).ok()?.get();
    json.starts_with(opening).then(|| json.to_owned())
}

/// The quantities inside a cart's view.
fn items(cart: &str) -> Option<&str> {
    let fields = JsonFields::parse(cart).ok()?;
    let ("items", items) = fields.only()? else {
        return None;
    };
    Some(items).filter(|items| items.starts_with('{'))
}

/// A text that is equal for JSON of equal meaning.
fn canonical(json: &str, depth: usize) -> String {
    match json.as_bytes().first() {
        _ if depth > DEPTH_MAX => json.to_owned(),
        Some(b'{') => format!("{{{}}}", members(json, depth).join(",")),
        Some(b'[') => format!("[{}]", elements(json, depth).join(",")),
        Some(b'"') => serde_json::from_str::<Value>(json)
            .map_or_else(|_| json.to_owned(), |string| string.to_string()),
        Some(b'-' | b'0'..=b'9') => {
            ExactDecimal::parse(json).map_or_else(|| json.to_owned(), |it| it.canonical())
        }
        _ => json.to_owned(),
    }
}

fn members(object: &str, depth: usize) -> Vec<String> {
    let Ok(fields) = JsonFields::parse(object) else {
        return vec![object.to_owned()];
    };
    let member = |(name, json)| format!("{}:{}", Value::from(name), canonical(json, depth + 1));
    sorted(fields.iter().map(member).collect())
}

fn elements(array: &str, depth: usize) -> Vec<String> {
    let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(array) else {
        return vec![array.to_owned()];
    };
    Vec::from_iter(elements.iter().map(|it| canonical(it.get(), depth + 1)))
}

fn sorted(mut texts: Vec<String>) -> Vec<String> {
    texts.sort_unstable();
    texts.dedup();
    texts
}

/// The array for a set of DynamoDB, or for a list of its strings and numbers.
fn dynamo_set(json: &str) -> Option<String> {
    let fields = JsonFields::parse(json).ok()?;
    let (kind @ ("SS" | "NS" | "BS" | "L"), array) = fields.only()? else {
        return None;
    };
    let member = |json| match Scalar::parse(json)? {
        it if it.is_number || kind == "NS" => Some(it.text).filter(|it| is_json_number(it)),
        it => Some(Value::from(it.text).to_string()),
    };
    let elements: JsonElements<'_> = serde_json::from_str(array).ok()?;
    let members: Option<Vec<String>> = elements.0.into_iter().map(member).collect();
    Some(format!("[{}]", members?.join(",")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_compared_with_a_view_by_meaning_and_without_rounding() {
        use ViewShape::{Cart, Count, Map, Offer, Set};
        for (shape, content, view, is_same) in [
            (Count, r#"{"$numberLong": "12"}"#, "12", true),
            (Count, r#"" 12""#, "120", false),
            (Set, r#"["b", 1.0, "\u0062"]"#, r#"[1,"b"]"#, true),
            (Set, r#"["1"]"#, "[1]", false),
            (Map, r#"{"b": 1e2, "a": -0.0}"#, r#"{"a":0,"b":100}"#, true),
            (Map, r#"{"a": [1, 2]}"#, r#"{"a":[2,1]}"#, false),
            (Map, r#"{"a": 1.00000000000000001}"#, r#"{"a":1}"#, false),
            (Cart, r#"{"a": 2, "b": 0}"#, r#"{"items":{"a":2}}"#, true),
            (Cart, r#"{"items": 2}"#, r#"{"items":{"items":2}}"#, true),
            (Offer, r#""7""#, "7", false),
            (Offer, r#"{"N": "7"}"#, "7", true),
        ] {
            let plain = PlainContent::new(shape, content).expect(content);
            assert_eq!(plain.is_shown_by(view.as_bytes()), is_same, "{content}");
        }
    }
}
