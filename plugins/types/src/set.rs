//! The type `set`: JSON values that are added and removed. An addition wins over a concurrent removal.
//!
//! Invariant: outside `exact` buckets, a removed member leaves nothing behind.

use crate::codec::write_integer;
use crate::entries::{Entries, Value};
use crate::fields::{self, Edit, Path, Scope};
use crate::{DataType, Delta, Queried, Refusal, Writer, operation};
use mergeable::json::Json;

const KIND: u8 = b's';

pub struct Set;

impl DataType for Set {
    const NAME: &'static str = "set";
    const USAGE: &'static str = r#"{"add": [VALUE, ...]}, {"remove": [VALUE, ...]}, {"clear": true}, or several in one object"#;
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"add":["red"]}"#,
        r#"{"add":["green",10,9,{"id":1}]}"#,
        r#"{"remove":["red"]}"#,
        r#"{"add":["blue"],"remove":[10]}"#,
        r#"{"remove":["green","red"]}"#,
        r#"{"clear":true}"#,
    ];
    const IS_DELTA_WHOLE: bool = true;

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        Entries::join(KIND, one, other)
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal> {
        let [add, remove, clear] = operation::read(operation, ["add", "remove", "clear"])?;
        let add = operation::elements("add", add)?;
        let remove = operation::elements("remove", remove)?;
        let scope = match clear {
            Some(_) => Scope::all(),
            None => Scope::members(add.iter().chain(&remove)),
        };
        Edit::run(KIND, state, by, scope, |edit| {
            if operation::flag("clear", clear)? {
                edit.clear(&Path::default());
            }
            edit.remove_members(&Path::default(), &remove)?;
            edit.add_members(&Path::default(), &add)
        })
    }

    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal> {
        let entries = Entries::decode(KIND, state)?.entries;
        for entry in &entries {
            if fields::check(entry)? != 0 || !matches!(entry.value, Value::Element | Value::Stub) {
                return Err(Refusal::InvalidState);
            }
        }
        let mut view = Vec::with_capacity(state.len());
        fields::write_set(&entries, 0, &mut view)?;
        Ok(view)
    }
}

impl Queried for Set {
    const QUERY_USAGE: &'static str =
        r#"{"contains": [VALUE, ...]}, {"size": true}, or both in one object"#;
    const QUERIES: &'static [&'static str] = &[r#"{"contains":["red","green",10],"size":true}"#];

    fn query(state: &[u8], query: &[u8]) -> Result<Vec<u8>, Refusal> {
        let [contains, size] = operation::read_query(query, ["contains", "size"])?;
        let mut parts = Vec::new();
        if contains.is_some() {
            let found = find(state, &operation::elements("contains", contains)?)?;
            parts.push([&br#""contains":"#[..], &found.to_bytes()].concat());
        }
        if operation::flag("size", size)? {
            let mut part = br#""size":"#.to_vec();
            write_integer(count(state)?, &mut part);
            parts.push(part);
        }
        Ok([&b"{"[..], &parts.join(&b','), b"}"].concat())
    }
}

/// Whether the set has each of these members.
fn find(state: &[u8], members: &[Json]) -> Result<Json<'static>, Refusal> {
    let mut entries = fields::decode_scope(KIND, state, &Scope::members(members.iter()))?;
    entries.retain(|entry| entry.is_visible());
    let found = members.iter().map(|member| {
        let key = fields::member_key(&Path::default(), member)?;
        let index = entries.binary_search_by(|entry| (*entry.key).cmp(&key));
        Ok(Json::Bool(index.is_ok()))
    });
    found.collect::<Result<_, _>>().map(Json::Array)
}

/// Concurrent additions of one member leave an entry each.
fn count(state: &[u8]) -> Result<i128, Refusal> {
    let mut members = 0;
    let mut last_key = None;
    Entries::visit(KIND, state, |entry| {
        if entry.is_visible() && last_key.as_ref() != Some(&entry.key) {
            members += 1;
            last_key = Some(entry.key);
        }
    })?;
    Ok(members)
}
