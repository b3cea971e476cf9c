//! Compares and prints what a data type shows.
//!
//! JSON views are compared by value, and part by part where a law allows several results. Other views are compared as bytes.

use crate::laws::bounds::SHOWN_OPERATION_BYTES_MAX;
use bytes::Bytes;
use rejoin_core::escape::one_line;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Whether two views show the same. `None` is a key without a value.
pub(super) fn is_same(left: Option<&Bytes>, right: Option<&Bytes>) -> bool {
    left == right || json(left).is_some_and(|left| Some(left) == json(right))
}

/// Whether each field and element of a view is as in one of the allowed views.
///
/// One operation may change several fields, and a type may settle the conflict of each field by itself. In a set where adding
/// wins, "add x and remove y" beside "add y and remove x" leaves both, which neither order does.
pub(super) fn is_among(view: Option<&Bytes>, allowed: &[Option<&Bytes>]) -> bool {
    if allowed.contains(&view) {
        return true;
    }
    let allowed: Vec<Option<Value>> = allowed.iter().map(|view| json(*view)).collect();
    let allowed: Vec<Option<&Value>> = allowed.iter().map(Option::as_ref).collect();
    json(view).is_some_and(|view| has_allowed_parts(Some(&view), &allowed))
}

fn has_allowed_parts(part: Option<&Value>, allowed: &[Option<&Value>]) -> bool {
    if allowed.contains(&part) {
        return true;
    }
    if allowed.iter().all(|other| *other == allowed[0]) {
        return false;
    }
    match part {
        Some(Value::Object(fields)) => {
            let others = allowed.iter().filter_map(|other| (*other)?.as_object());
            let names =
                BTreeSet::from_iter(fields.keys().chain(others.flat_map(|other| other.keys())));
            names.into_iter().all(|name| {
                let allowed: Vec<_> = allowed.iter().map(|other| (*other)?.get(name)).collect();
                has_allowed_parts(fields.get(name), &allowed)
            })
        }
        Some(Value::Array(elements)) => {
            let others = allowed.iter().map(|other| {
                other
                    .and_then(Value::as_array)
                    .map(|list| counted(list))
                    .unwrap_or_default()
            });
            let (own, others) = (counted(elements), Vec::from_iter(others));
            let mut all = own.keys().chain(others.iter().flat_map(BTreeMap::keys));
            all.all(|element| {
                others
                    .iter()
                    .any(|other| other.get(element) == own.get(element))
            })
        }
        _ => false,
    }
}

fn counted(elements: &[Value]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for element in elements {
        *counts.entry(element.to_string()).or_default() += 1;
    }
    counts
}

/// No fuel pays for parsing, so a larger view is compared as bytes.
pub(super) const JSON_BYTES_MAX: usize = 256 * 1024;

fn json(view: Option<&Bytes>) -> Option<Value> {
    serde_json::from_slice(view.filter(|view| view.len() <= JSON_BYTES_MAX)?).ok()
}

/// An operation, a delta or a view for a message.
pub(super) fn printed(bytes: Option<&Bytes>) -> String {
    let Some(bytes) = bytes else {
        return "no value".to_owned();
    };
    let (text, shown_bytes) = match std::str::from_utf8(bytes) {
        Ok("") => return "an empty value".to_owned(),
        Ok(text) => {
            let end = text.floor_char_boundary(SHOWN_OPERATION_BYTES_MAX);
            (one_line(&text[..end]).to_string(), end)
        }
        Err(_) => {
            let end = bytes.len().min(SHOWN_OPERATION_BYTES_MAX / 2);
            (format!("0x{}", hex::encode(&bytes[..end])), end)
        }
    };
    if shown_bytes < bytes.len() {
        format!("{text}… ({} bytes)", bytes.len())
    } else {
        text
    }
}
