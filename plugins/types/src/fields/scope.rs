//! The part of a state that an operation or a query names: some members of a set, or some fields of a map.
//!
//! A name that is beyond a limit is left out. No entry has it, and the operation is refused when it gets there.
//!
//! Invariant: the ranges are sorted and disjoint, and a field's range holds all that is inside the field.

use super::{Path, member_key};
use mergeable::json::Json;
use std::ops::Range;

/// With more names than this, skipping saves too little.
const NAMES_MAX: usize = 1_000;

/// Ranges of keys.
pub struct Scope(Vec<Range<Vec<u8>>>);

impl Scope {
    pub fn all() -> Self {
        Self(Vec::from_iter([Vec::new()..vec![u8::MAX]]))
    }

    /// These members of the set at the root.
    pub fn members<'a>(members: impl Iterator<Item = &'a Json<'a>>) -> Self {
        let keys = members.filter_map(|member| member_key(&Path::default(), member).ok());
        Self::new(keys.map(|key| {
            let next = [&key[..], &[0]].concat();
            key..next
        }))
    }

    /// The fields of the map at the root that these parts of an operation name, as members of an object or in an array.
    pub fn fields<'a>(parts: impl IntoIterator<Item = &'a Option<Json<'a>>>) -> Self {
        let mut names: Vec<&str> = Vec::new();
        for part in parts.into_iter().flatten() {
            match part {
                Json::Object(members) => names.extend(members.iter().map(|(name, _)| &**name)),
                Json::Array(elements) => {
                    names.extend(elements.iter().filter_map(|name| match name {
                        Json::String(name) => Some(&**name),
                        _ => None,
                    }))
                }
                _ => {}
            }
        }
        let paths = names
            .into_iter()
            .filter_map(|name| Path::default().field(name).ok());
        Self::new(paths.map(|Path { key, .. }| {
            // A path ends with a zero.
            let beyond = [&key[..key.len() - 1], &[1]].concat();
            key..beyond
        }))
    }

    pub fn ranges(&self) -> &[Range<Vec<u8>>] {
        &self.0
    }

    fn new(ranges: impl Iterator<Item = Range<Vec<u8>>>) -> Self {
        let mut ranges = Vec::from_iter(ranges.take(NAMES_MAX + 1));
        if ranges.len() > NAMES_MAX {
            return Self::all();
        }
        ranges.sort_unstable_by(|one, other| one.start.cmp(&other.start));
        ranges.dedup();
        Self(ranges)
    }
}
