//! Tells an application's changes from those that its types make when they read and write a document: rounded numbers,
//! dropped fields and added defaults.
//!
//! Invariant: what the application has left as it was read is the same in both documents of a save.

use serde_json::value::RawValue;
use std::collections::{BTreeMap, VecDeque};

type Fields = BTreeMap<String, String>;

/// The `from` and `to` of a save. `seen` is `stored` after decoding and encoding, and `edited` is the same after the changes.
pub fn align(stored: &str, seen: &str, edited: &str) -> (String, String) {
    if seen == edited {
        (stored.to_owned(), stored.to_owned())
    } else if let [Some(stored), Some(seen), Some(edited)] = [stored, seen, edited].map(fields) {
        align_fields(stored, &seen, edited)
    } else if let [Some(stored), Some(seen), Some(edited)] = [stored, seen, edited].map(items) {
        align_items(stored, seen, edited)
    } else {
        (stored.to_owned(), edited.to_owned())
    }
}

fn align_fields(mut from: Fields, seen: &Fields, edited: Fields) -> (String, String) {
    let mut to = from.clone();
    to.retain(|name, _| !seen.contains_key(name) || edited.contains_key(name));
    for (name, mut value) in edited {
        match (from.get_mut(&name), seen.get(&name)) {
            (_, Some(seen)) if *seen == value => continue,
            (Some(stored), Some(seen)) => (*stored, value) = align(stored, seen, &value),
            _ => {}
        }
        to.insert(name, value);
    }
    (object(from), object(to))
}

/// Only the node knows which field identifies an item, so a changed one goes as the application has seen it.
fn align_items(
    stored: Vec<String>,
    mut from: Vec<String>,
    mut to: Vec<String>,
) -> (String, String) {
    let mut places = BTreeMap::<String, VecDeque<usize>>::new();
    for (index, item) in to.iter().enumerate() {
        places.entry(item.clone()).or_default().push_back(index);
    }
    let mut missing = Vec::new();
    for (seen, stored) in from.iter_mut().zip(stored) {
        // The application's type may have sorted the items.
        if !agrees(&stored, seen) {
            continue;
        }
        match places.get_mut(seen.as_str()).and_then(VecDeque::pop_front) {
            Some(index) => {
                to[index].clone_from(&stored);
                *seen = stored;
            }
            None => missing.push((seen, stored)),
        }
    }
    let has_new = places.values().any(|left| !left.is_empty());
    for (seen, stored) in missing {
        *seen = if has_new && seen.starts_with('{') {
            without_defaults(&stored, seen)
        } else {
            stored
        };
    }
    (array(&from), array(&to))
}

/// Whether `seen` can be what `stored` was read as. A null may have become anything, and a list may have been sorted.
fn agrees(stored: &str, seen: &str) -> bool {
    if let [Some(stored), Some(seen)] = [stored, seen].map(fields) {
        return stored.iter().all(|(name, stored)| {
            stored == "null"
                || stored.starts_with('[')
                || seen.get(name).is_none_or(|seen| agrees(stored, seen))
        });
    }
    if let [Some(stored), Some(seen)] = [stored, seen].map(items) {
        return stored.len() == seen.len()
            && stored
                .iter()
                .zip(&seen)
                .all(|(stored, seen)| agrees(stored, seen));
    }
    // Integers are compared exactly, because neighbouring ids can be the same float.
    match [stored, seen].map(|json| serde_json::from_str::<serde_json::Value>(json).ok()) {
        [Some(stored), Some(seen)] if seen.is_f64() => stored.as_f64() == seen.as_f64(),
        [stored, seen] => stored == seen,
    }
}

/// A node would take a change to a field that it lacks for one that a removal has voided.
fn without_defaults(stored: &str, seen: &str) -> String {
    if let [Some(stored), Some(seen)] = [stored, seen].map(fields) {
        object(seen.into_iter().filter_map(|(name, seen)| {
            let value = without_defaults(stored.get(&name)?, &seen);
            Some((name, value))
        }))
    } else if let [Some(stored), Some(mut seen)] = [stored, seen].map(items) {
        for (seen, stored) in seen.iter_mut().zip(&stored) {
            if agrees(stored, seen) {
                *seen = without_defaults(stored, seen);
            }
        }
        array(&seen)
    } else {
        seen.to_owned()
    }
}

fn fields(json: &str) -> Option<Fields> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(json).ok()?;
    Some(
        fields
            .into_iter()
            .map(|(name, value)| (name, value.get().to_owned()))
            .collect(),
    )
}

fn items(json: &str) -> Option<Vec<String>> {
    let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    Some(items.iter().map(|item| item.get().to_owned()).collect())
}

fn object(fields: impl IntoIterator<Item = (String, String)>) -> String {
    let fields = fields
        .into_iter()
        .map(|(name, value)| format!("{}:{value}", serde_json::Value::String(name)));
    format!("{{{}}}", Vec::from_iter(fields).join(","))
}

fn array(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}
