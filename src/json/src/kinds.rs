//! The kinds of value that a document has at each path. All items of an array share one path, and `null` is of no kind.

use crate::tree::Json;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct Kinds<'j> {
    /// One bit for each.
    own: u8,
    /// As they are written.
    numbers: Vec<&'j str>,
    /// None stands for the items of arrays.
    parts: BTreeMap<Option<&'j str>, Kinds<'j>>,
}

impl<'j> Kinds<'j> {
    pub fn new(json: &'j Json) -> Self {
        let mut kinds = Self::default();
        kinds.add(json);
        kinds
    }

    /// Whether it has a further kind at a path at which `other` has any.
    pub fn exceeds(&self, other: &Self) -> bool {
        (other.own != 0 && self.own & !other.own != 0)
            || self.parts.iter().any(|(name, part)| {
                other
                    .parts
                    .get(name)
                    .is_some_and(|known| part.exceeds(known))
            })
    }

    /// Whether, at some path, an integer of `other` is missing, and a float of the same value has appeared.
    pub fn respells_integer(&self, other: &Self) -> bool {
        self.respells_own_integer(other)
            || self.parts.iter().any(|(name, part)| {
                other
                    .parts
                    .get(name)
                    .is_some_and(|known| part.respells_integer(known))
            })
    }

    fn respells_own_integer(&self, other: &Self) -> bool {
        let is_float = |text: &str| text == "-0" || text.contains(['.', 'e', 'E']);
        if !self.numbers.iter().any(|text| is_float(text)) {
            return false;
        }
        let [now, before] = [self, other].map(|kinds| BTreeSet::from_iter(&kinds.numbers));
        let value = |text: &str| Json::Scalar(text).canonical();
        let missing = BTreeSet::from_iter(
            before
                .difference(&now)
                .filter(|text| !is_float(text))
                .map(|text| value(text)),
        );
        now.difference(&before)
            .any(|text| is_float(text) && missing.contains(&value(text)))
    }

    fn add(&mut self, json: &'j Json) {
        self.own |= match json {
            Json::Scalar("null") => 0,
            Json::Scalar("true" | "false") => 1,
            Json::Scalar(text) if text.starts_with('"') => 2,
            Json::Scalar(text) => {
                self.numbers.push(text);
                4
            }
            Json::Array(items) => {
                items
                    .iter()
                    .for_each(|item| self.parts.entry(None).or_default().add(item));
                8
            }
            Json::Object(fields) => {
                fields
                    .iter()
                    .for_each(|(name, field)| self.parts.entry(Some(name)).or_default().add(field));
                16
            }
        };
    }
}
