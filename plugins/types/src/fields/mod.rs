//! Entries as a tree of fields, each of which holds a plain value, a number, a set or a map.
//!
//! A key is a path of names, and for a member of a set also its text. So a field's entries lie together: its own values and
//! counts, then its members, then its fields. Canonical JSON has no control characters, which leaves them free as separators.
//!
//! Invariant: what a field holds depends only on its entries, never on the order in which they arrived.

mod array;
mod edit;
mod scope;
mod view;

pub use edit::Edit;
pub use scope::Scope;
pub use view::{write_map, write_set};

use crate::Refusal;
use crate::entries::{Entries, Entry, Excerpt, Status, Value};
use mergeable::json::Json;

/// Follows a name.
const END: u8 = 0;
/// Precedes the text of a member of a set.
const MEMBER: u8 = 1;
/// Precedes a name, which is a JSON string without its quotes.
const FIELD: u8 = 2;
/// Maps inside each other; it bounds the recursion.
const DEPTH_MAX: usize = 32;
/// Every entry repeats its path, so a long one would multiply the size of an operation.
const PATH_BYTES_MAX: usize = 2048;
/// The value of a field that was set to an object. The object's members are entries with the same dot.
const OBJECT: &[u8] = b"{}";

/// Longer numbers may have an exponent in their canonical text.
const SIMPLE_DIGITS_MAX: usize = 19;

/// Where a field is. The default is the root.
#[derive(Default)]
pub struct Path {
    key: Vec<u8>,
    depth: usize,
}

/// What a field holds.
enum Holding<'a> {
    Nothing,
    Integer(i128),
    Plain(&'a [u8]),
    Set,
    Map,
}

impl Path {
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// The field of this name in the map at this path.
    pub fn field(&self, name: &str) -> Result<Self, Refusal> {
        let quoted = Json::string(name).to_bytes();
        let key = [
            &self.key[..],
            &[FIELD],
            &quoted[1..quoted.len() - 1],
            &[END],
        ]
        .concat();
        if key.len() > PATH_BYTES_MAX {
            return Err(Refusal::TooLarge(
                "a name, with the names around it, has more than 2048 bytes",
            ));
        }
        if self.depth == DEPTH_MAX {
            return Err(Refusal::TooLarge(
                "more than 32 objects are nested in each other",
            ));
        }
        Ok(Self {
            key,
            depth: self.depth + 1,
        })
    }
}

/// Reads a state, and hides what is stored but no longer counts: removed increments, emptied arrays, and values that lost to a concurrent one.
pub fn decode(kind: u8, state: &[u8]) -> Result<Entries<'_>, Refusal> {
    let mut state = Entries::decode(kind, state)?;
    hide_outdated(&mut state.entries);
    Ok(state)
}

/// The same for the entries of a scope alone.
pub fn decode_scope<'a>(
    kind: u8,
    state: &'a [u8],
    scope: &Scope,
) -> Result<Vec<Entry<'a>>, Refusal> {
    let mut entries = Excerpt::read(kind, state, scope.ranges(), None)?
        .state
        .entries;
    hide_outdated(&mut entries);
    Ok(entries)
}

/// The key of a member of the set at a path.
pub fn member_key(path: &Path, member: &Json) -> Result<Vec<u8>, Refusal> {
    Ok([
        &path.key[..],
        &[MEMBER],
        &crate::operation::canonical(member)?,
    ]
    .concat())
}

fn hide_outdated(entries: &mut [Entry]) {
    // The best plain value so far of the field at hand.
    let mut best: Option<usize> = None;
    for index in 0..entries.len() {
        let entry = &entries[index];
        match &entry.value {
            Value::Count(count) if count.is_removed() => entries[index].status = Status::Hidden,
            Value::Plain(_) if entry.is_visible() => match best {
                Some(rival) if entries[rival].key == entry.key => {
                    if rank(&entries[rival]) > rank(entry) {
                        hide(&mut entries[index..]);
                    } else {
                        hide(&mut entries[rival..]);
                        best = Some(index);
                    }
                }
                _ => best = Some(index),
            },
            _ => {}
        }
        // Only after it has competed, so that emptying an array does not bring back a value that lost to it.
        if array::is_emptied(&entries[index]) {
            entries[index].status = Status::Hidden;
        }
    }
}

/// Of concurrent values the later wins if they have times, then the longer text, and then the greater: for quantities, the larger
/// one. A retry of a value that was replaced loses to any other.
fn rank<'a>(entry: &'a Entry) -> (bool, u64, usize, &'a [u8]) {
    let text = text_of(entry);
    (!entry.was_replaced(), entry.set_at_ms, text.len(), text)
}

fn text_of<'a>(entry: &'a Entry) -> &'a [u8] {
    match &entry.value {
        Value::Plain(text) => text,
        Value::Element | Value::Count(_) | Value::Stub => &[],
    }
}

/// Hides the first entry. If it is an object, its members go with it, or two objects would be mixed.
fn hide(entries: &mut [Entry]) {
    let Some((loser, rest)) = entries.split_first_mut() else {
        return;
    };
    loser.status = Status::Hidden;
    if text_of(loser) == OBJECT {
        let inside = rest
            .iter_mut()
            .take_while(|entry| entry.key.starts_with(&loser.key));
        for entry in inside.filter(|entry| entry.dot == loser.dot) {
            entry.status = Status::Hidden;
        }
    }
}

/// What the entries of one field, whose path has `length` bytes, amount to.
///
/// Concurrent operations can leave several kinds in a field. Then a value that was set wins, then a map, a set, and a number.
/// A value that was set includes the changes that suit it: an integer its increments, an array its members, an object its fields.
fn holding<'a>(entries: &'a [Entry], length: usize) -> Holding<'a> {
    let mut plain = None;
    let mut sum = 0;
    let own = entries.iter().take_while(|entry| entry.key.len() == length);
    for entry in own.filter(|entry| entry.is_visible()) {
        match &entry.value {
            Value::Plain(text) => plain = Some(&text[..]),
            Value::Count(count) => sum += count.latest.total - count.removed.total,
            Value::Element | Value::Stub => {}
        }
    }
    let is_part_of_set = |entry: &Entry| {
        entry.is_visible()
            && entry
                .key
                .get(length)
                .map_or(entry.kept.is_some(), |next| *next == MEMBER)
    };
    match plain {
        Some(OBJECT) => Holding::Map,
        Some([b'[', ..]) if entries.iter().any(is_part_of_set) => Holding::Set,
        // Concurrent increments can leave 64 bits, and the same number must behave alike if it was set.
        Some(text) => integer::<i128>(text)
            .and_then(|base| base.checked_add(sum))
            .map_or(Holding::Plain(text), Holding::Integer),
        None => match entries.iter().rfind(|entry| entry.is_visible()) {
            None => Holding::Nothing,
            Some(last) => match last.key.get(length) {
                None => Holding::Integer(sum),
                Some(&MEMBER) => Holding::Set,
                Some(_) => Holding::Map,
            },
        },
    }
}

/// The integer that a plain value is, if it is one that fits.
pub fn integer<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Checks the key and the value of an entry, and returns the number of names in its path.
pub fn check(entry: &Entry) -> Result<usize, Refusal> {
    let mut rest = &entry.key[..];
    let mut depth = 0;
    while let Some(name) = first_name(rest) {
        crate::operation::stored(&[b"\"", name, b"\""].concat())?;
        rest = &rest[name.len() + 2..];
        depth += 1;
    }
    match (&entry.value, rest) {
        _ if depth > DEPTH_MAX => return Err(Refusal::InvalidState),
        (Value::Element, [MEMBER, text @ ..]) if is_simple(text) => {}
        (Value::Element | Value::Stub, [MEMBER, text @ ..]) => {
            drop(crate::operation::stored(text)?)
        }
        (Value::Plain(text), []) if !text.starts_with(b"{") || **text == *OBJECT => {
            drop(crate::operation::stored(text)?)
        }
        (Value::Count(_) | Value::Stub, []) => {}
        _ => return Err(Refusal::InvalidState),
    }
    Ok(depth)
}

/// Whether a text is canonical at a glance: a small natural number, or a string of ASCII without escapes.
fn is_simple(text: &[u8]) -> bool {
    match text {
        [b'"', inner @ .., b'"'] => inner
            .iter()
            .all(|byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\')),
        [b'0'] | [b'1'..=b'9', ..] => {
            text.len() <= SIMPLE_DIGITS_MAX && text.iter().all(u8::is_ascii_digit)
        }
        _ => false,
    }
}

/// The name that this part of a key begins with.
fn first_name(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(&[FIELD])?;
    Some(&rest[..rest.iter().position(|byte| *byte == END)?])
}
