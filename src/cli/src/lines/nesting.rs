//! Finds records that are inside an object, as in `{"rows": [...]}`, from the start of a text.
//!
//! Invariant: if an outermost object in that start has the key field, the outermost objects are the records.

use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// Deep enough for `data.repository.issues.nodes`.
const DEPTH_MAX: usize = 5;
/// How many elements or members of one value are looked at, and how many places are remembered.
const SAMPLE: usize = 32;
/// Several objects are taken for pages only with these names. Otherwise they may be records whose key field was mistyped.
const PAGE_FIELDS: [&str; 9] = [
    "rows",
    "Items",
    "docs",
    "documents",
    "hits",
    "data",
    "results",
    "records",
    "value",
];

pub enum RecordNesting {
    /// The outermost objects are the records, perhaps with advice.
    Flat(Option<String>),
    Inside(String),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Container {
    /// Of one object that has the key field. It may as well be part of a record.
    LoneMap,
    Map,
    Array,
    /// Of objects that have the key field.
    Keyed,
}

impl RecordNesting {
    /// `start` begins with `{`, and may end anywhere.
    pub fn survey(start: &[u8], key: &str) -> Self {
        let is_single = values(start).filter(|it| is_object(it)).nth(1).is_none();
        let has_key = values(start).any(|object| has(object, key));
        if has_key && !is_single {
            return Self::Flat(None);
        }
        let mut found = BTreeMap::new();
        for object in values(start).take(SAMPLE) {
            collect(object, key, &[], &mut found);
        }
        let Some(best) = found.values().copied().max() else {
            return Self::Flat(None);
        };
        found.retain(|_, container| *container == best);
        let paths = Vec::from_iter(found.into_keys());
        let is_page = paths
            .iter()
            .any(|path| path.split('.').any(|name| PAGE_FIELDS.contains(&name)));
        if best == Container::Keyed && !has_key && paths.len() == 1 && (is_single || is_page) {
            return Self::Inside(paths.concat());
        }
        let is_likely = if has_key {
            best == Container::Keyed
        } else {
            is_single || best > Container::Map
        };
        let by_name = if best == Container::Map {
            " --key-field @key"
        } else {
            ""
        };
        Self::Flat(is_likely.then(|| {
            format!(
                "if the records are inside this object, give --records {}{by_name}",
                paths.join(" or ")
            )
        }))
    }
}

fn collect(value: &[u8], key: &str, path: &[&str], found: &mut BTreeMap<String, Container>) {
    let inner = match value {
        _ if path.len() > DEPTH_MAX || found.len() > SAMPLE => return,
        [b'[', elements @ ..] => Vec::from_iter(values(elements).take(SAMPLE)),
        _ => Vec::from_iter(members(value).take(SAMPLE).map(|(_, member)| member)),
    };
    let objects = inner.iter().filter(|it| is_object(it)).count();
    let keyed = inner.iter().filter(|it| has(it, key)).count();
    let is_array = !is_object(value) && objects > 0;
    let is_map = is_object(value) && objects > 1 && objects == inner.len();
    let container = if (is_array && keyed > 0) || (is_map && keyed > 1) {
        Some(Container::Keyed)
    } else if is_array {
        Some(Container::Array)
    } else if is_map {
        Some(Container::Map)
    } else {
        (keyed == 1 && inner.len() == 1 && !path.is_empty()).then_some(Container::LoneMap)
    };
    if let Some(container) = container {
        let name = if path.is_empty() {
            ".".to_owned()
        } else {
            path.join(".")
        };
        let known = found.entry(name).or_insert(container);
        *known = container.max(*known);
    }
    if container != Some(Container::Keyed) {
        for (name, member) in members(value).take(SAMPLE) {
            collect(member, key, &[path, &[name.as_str()]].concat(), found);
        }
    }
}

fn is_object(value: &[u8]) -> bool {
    value.starts_with(b"{")
}

fn has(object: &[u8], path: &str) -> bool {
    members(object).any(|(name, value)| match path.strip_prefix(&name) {
        Some("") => true,
        Some(rest) => rest.strip_prefix('.').is_some_and(|rest| has(value, rest)),
        None => false,
    })
}

fn members(object: &[u8]) -> impl Iterator<Item = (String, &[u8])> {
    let mut parts = values(object.strip_prefix(b"{").unwrap_or_default());
    std::iter::from_fn(move || Some((serde_json::from_slice(parts.next()?).ok()?, parts.next()?)))
}

/// The values up to a closing bracket. One that is cut off or malformed takes the rest of the text.
fn values(mut text: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let is_token = |it: &u8| it.is_ascii_graphic() && !b",:".contains(it);
        let rest = &text[text.iter().position(is_token)?..];
        let mut parser = serde_json::Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        let length = match parser.next()? {
            Ok(_) => parser.byte_offset(),
            Err(_) if b"]}".contains(&rest[0]) => return None,
            Err(_) => rest.len(),
        };
        text = &rest[length..];
        Some(&rest[..length])
    })
}
