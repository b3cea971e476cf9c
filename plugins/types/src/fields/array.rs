//! Lets an array that was written with `set` serve as the first members of a set.
//!
//! The array keeps its entry, and `Entry::kept` says which elements are left. Copying them into new entries would count as adding
//! them again, and so undo a concurrent `discard`.
//!
//! Invariant: the array's text never changes, so neither does its rank among concurrent values.

use super::text_of;
use crate::entries::Entry;
use crate::{Refusal, operation};
use mergeable::json::Json;

pub fn is_array(entry: &Entry) -> bool {
    text_of(entry).starts_with(b"[")
}

/// Whether `discard` has left nothing of an array.
pub fn is_emptied(entry: &Entry) -> bool {
    entry
        .kept
        .as_ref()
        .is_some_and(|kept| is_array(entry) && kept.iter().all(|bits| *bits == 0))
}

/// Marks an array as a set. There is always a spare bit, so that an empty array does not count as emptied.
pub fn mark_as_set(entry: &mut Entry) -> Result<(), Refusal> {
    if entry.kept.is_none() {
        let length = remaining(entry)?.count();
        entry.kept = Some(vec![u8::MAX; length / 8 + 1].into());
    }
    Ok(())
}

/// Takes these members, which must be sorted, out of an array.
pub fn discard(entry: &mut Entry, members: &[Json]) -> Result<(), Refusal> {
    let mut kept = Vec::new();
    for (index, element) in remaining(entry)? {
        if members.binary_search(&element).is_err() {
            kept.resize(index / 8 + 1, 0);
            kept[index / 8] |= 1 << (index % 8);
        }
    }
    entry.kept = Some(kept.into());
    Ok(())
}

/// The elements that were not discarded, with their indices.
pub fn remaining<'a>(entry: &'a Entry) -> Result<impl Iterator<Item = (usize, Json<'a>)>, Refusal> {
    let Json::Array(elements) = operation::stored(text_of(entry))? else {
        return Err(Refusal::InvalidState);
    };
    let kept = entry.kept.as_deref();
    Ok(elements.into_iter().enumerate().filter(move |(index, _)| {
        kept.is_none_or(|kept| {
            kept.get(index / 8)
                .is_some_and(|bits| bits & (1 << (index % 8)) != 0)
        })
    }))
}
