//! Finds the names in a sample, and makes values of the same shape with other names.
//!
//! Invariant: everything but the name keeps the sample's spelling.

use super::probe::Values;
use crate::laws::search::syntax::{ItemList, is_binary, label, lists, replace};
use std::ops::Range;

/// Lists of a value, and names of an item, that are tried.
const LISTS_MAX: usize = 4;
const NAMES_MAX: usize = 3;
/// With this length, a few thousand names fill half a megabyte.
const LONG_NAME_BYTES: usize = 128;
/// So many bytes of a binary record are its name.
const BINARY_NAME_BYTES: usize = 3;

/// A list in a value, one of its items, and the name that may tell this item from others.
#[derive(Clone)]
pub struct ItemShape {
    value: Vec<u8>,
    list: ItemList,
    item: Vec<u8>,
    name: Range<usize>,
    name_bytes_min: usize,
}

impl ItemShape {
    /// The likeliest first.
    pub fn all(value: &[u8]) -> Vec<Self> {
        let mut lists = lists(value);
        lists.truncate(LISTS_MAX);
        lists.sort_by_key(|list| list.items.len() < 2);
        let mut shapes = Vec::new();
        for list in lists {
            let Some(item) = list.items.last().map(|item| &value[item.clone()]) else {
                continue;
            };
            let mut names = words(item);
            if is_binary(value) {
                let start = item.len().saturating_sub(BINARY_NAME_BYTES);
                names = Vec::from_iter((item.len() > 1).then_some(start..item.len()));
            } else {
                // The key of a map is a name, but the field of a record is not.
                names.retain(|name| !is_field(item, name) || !item[..name.start].contains(&b'{'));
            }
            shapes.extend(names.into_iter().take(NAMES_MAX).map(|name| Self {
                value: value.to_vec(),
                list: list.clone(),
                item: item.to_vec(),
                name,
                name_bytes_min: 0,
            }));
        }
        shapes
    }

    /// `None` if the names are numbers or binary.
    pub fn with_long_names(&self) -> Option<Self> {
        let is_text = !is_binary(&self.value) && !is_number(&self.item[self.name.clone()]);
        is_text.then(|| Self {
            name_bytes_min: LONG_NAME_BYTES,
            ..self.clone()
        })
    }

    /// Three values that have `count` distinct items together. Each list is sorted, and they interleave.
    pub fn disjoint_values(&self, count: usize) -> Values {
        let is_binary = is_binary(&self.value);
        let item = |number: usize| {
            let mut name: Vec<u8> = if is_binary {
                let digits = (0..self.name.len()).rev();
                digits.map(|at| (number >> (7 * at)) as u8 & 0x7f).collect()
            } else {
                numbered(&self.item[self.name.clone()], number)
            };
            name.resize(name.len().max(self.name_bytes_min), b'x');
            replaced(&self.item, &self.name, &name)
        };
        [0, 1, 2].map(|first| {
            let items: Vec<_> = (first..count).step_by(3).map(&item).collect();
            let mut value = self.value.clone();
            self.list.write(&mut value, &items);
            value
        })
    }
}

/// The runs of letters and digits.
pub fn words(value: &[u8]) -> Vec<Range<usize>> {
    let is_inside = |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii();
    let mut words = Vec::new();
    let mut start = 0;
    for run in value.chunk_by(|a, b| is_inside(a) && is_inside(b)) {
        if is_inside(&run[0]) {
            words.push(start..start + run.len());
        }
        start += run.len();
    }
    words
}

/// Up to three words of a text that are likely to have different roles: the first that is wanted, a map's key, and the last.
pub fn distinct_words(value: &[u8], is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Range<usize>> {
    if is_binary(value) {
        return Vec::new();
    }
    let mut all = words(value);
    all.retain(|word| is_wanted(&value[word.clone()]));
    let (fields, mut others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|word| is_field(value, word));
    // The items of a list have one role, and follow the same mark.
    let role = |word: &Range<usize>| {
        let before = &value[..word.start];
        let field = before.ends_with(b":\"").then(|| label(value, word.start));
        (before.last().copied().unwrap_or(b'\n'), field)
    };
    others.dedup_by_key(|word| role(word));
    let mut chosen: Vec<_> = [others.first(), fields.last(), others.last()]
        .into_iter()
        .flatten()
        .cloned()
        .collect();
    if others.len() == 1 {
        chosen.pop();
    }
    chosen
}

/// A name of the same kind as `name`. Names are sorted as their numbers are, up to 456,976.
pub fn numbered(name: &[u8], number: usize) -> Vec<u8> {
    if name.last().is_some_and(u8::is_ascii_digit) {
        let prefix = name.iter().take_while(|byte| !byte.is_ascii_digit());
        let digits = (100_000 + number).to_string();
        return prefix.copied().chain(digits.bytes()).collect();
    }
    let letter = |place: u32| b'a' + (number / 26_usize.pow(place) % 26) as u8;
    [3, 2, 1, 0].map(letter).to_vec()
}

pub fn replaced(value: &[u8], span: &Range<usize>, bytes: &[u8]) -> Vec<u8> {
    let mut value = value.to_vec();
    replace(&mut value, span.clone(), bytes);
    value
}

pub fn is_number(word: &[u8]) -> bool {
    word.iter().all(u8::is_ascii_digit)
}

fn is_field(value: &[u8], word: &Range<usize>) -> bool {
    value[word.end..].starts_with(b"\":")
}
