//! Writes fields as JSON. Their entries must have passed `check`.
//!
//! Invariant: hidden entries leave no trace in the text, and neither does a field that has no others.

use super::{Holding, MEMBER, first_name, holding};
use crate::codec::write_integer;
use crate::entries::Entry;
use crate::{Refusal, operation};
use mergeable::json::Json;

/// Writes the fields in the map that these entries belong to; its path has `length` bytes.
pub fn write_map(mut entries: &[Entry], length: usize, text: &mut Vec<u8>) -> Result<(), Refusal> {
    text.push(b'{');
    let start = text.len();
    while let Some(first) = entries.first() {
        let Some(name) = first_name(&first.key[length..]) else {
            entries = &entries[1..];
            continue;
        };
        let path = &first.key[..length + name.len() + 2];
        let count = entries
            .iter()
            .take_while(|entry| entry.key.starts_with(path))
            .count();
        let field;
        (field, entries) = entries.split_at(count);
        let before = text.len();
        if before > start {
            text.push(b',');
        }
        text.push(b'"');
        text.extend_from_slice(name);
        text.extend_from_slice(b"\":");
        match holding(field, path.len()) {
            Holding::Nothing => text.truncate(before),
            Holding::Integer(number) => write_integer(number, text),
            Holding::Plain(value) => text.extend_from_slice(value),
            Holding::Set => write_set(field, path.len(), text)?,
            Holding::Map => write_map(field, path.len(), text)?,
        }
    }
    text.push(b'}');
    Ok(())
}

/// Writes the members of the set that these entries belong to, sorted by value; its path has `length` bytes.
pub fn write_set(entries: &[Entry], length: usize, text: &mut Vec<u8>) -> Result<(), Refusal> {
    let mut members = Vec::with_capacity(entries.len());
    for entry in entries.iter().filter(|entry| entry.is_visible()) {
        if let [MEMBER, member @ ..] = &entry.key[length..] {
            members.push(operation::stored(member)?);
        }
    }
    members.sort_unstable();
    members.dedup();
    Json::Array(members).write(text);
    Ok(())
}
