//! Writes fields as JSON. Their entries must have passed `check`.
//!
//! Invariant: hidden entries leave no trace in the text, and neither does a field that has no others.

use super::{Holding, MEMBER, SIMPLE_DIGITS_MAX, array, first_name, holding, is_simple};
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
    let visible = entries.iter().filter(|entry| entry.is_visible());
    let mut members =
        Vec::from_iter(visible.filter_map(|entry| entry.key[length..].strip_prefix(&[MEMBER])));
    let mut elements = Vec::new();
    let own = entries.iter().take_while(|entry| entry.key.len() == length);
    for entry in own.filter(|entry| entry.is_visible() && array::is_array(entry)) {
        elements.extend(array::remaining(entry)?.map(|(_, element)| element.to_bytes()));
    }
    if !elements.is_empty() {
        members.extend(elements.iter().map(Vec::as_slice));
        members.sort();
    }
    members.dedup();
    if members.iter().all(|member| is_simple(member)) {
        write_simple(&mut members, text);
        return Ok(());
    }
    let mut members = members
        .into_iter()
        .map(operation::stored)
        .collect::<Result<Vec<_>, _>>()?;
    members.sort_unstable();
    Json::Array(members).write(text);
    Ok(())
}

/// The same without parsing, for members in the order of their texts. An operation takes two views, so large sets need this.
fn write_simple(members: &mut [&[u8]], text: &mut Vec<u8>) {
    let (strings, numbers) =
        members.split_at_mut(members.partition_point(|member| member[0] == b'"'));
    strings.sort_unstable_by_key(|string| &string[..string.len() - 1]);
    let mut by_length = [const { Vec::new() }; SIMPLE_DIGITS_MAX];
    for number in numbers {
        by_length[number.len() - 1].push(*number);
    }
    text.push(b'[');
    for member in by_length.iter().flatten().chain(&*strings) {
        text.extend_from_slice(member);
        text.push(b',');
    }
    text.pop_if(|last| *last == b',');
    text.push(b']');
}
