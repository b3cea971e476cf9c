//! The kinds of value that a document has at each path. All items of an array share one path, and `null` is of no kind.

use crate::tree::Json;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Kinds<'j> {
    /// One bit for each.
    own: u8,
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

    fn add(&mut self, json: &'j Json) {
        self.own |= match json {
            Json::Scalar("null") => 0,
            Json::Scalar("true" | "false") => 1,
            Json::Scalar(text) if text.starts_with('"') => 2,
            Json::Scalar(_) => 4,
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
