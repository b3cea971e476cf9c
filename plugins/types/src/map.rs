//! The types `map` and `lww-map`: a JSON object whose fields hold plain values, counters, sets and further maps.
//!
//! They differ only in which of two concurrent values wins: the longer text, or the later one.
//!
//! Invariant: an operation is applied whole or refused whole, and removes or replaces only what it saw.

use crate::entries::{Entries, Entry};
use crate::fields::{self, Edit, Path, Scope};
use crate::{DataType, Delta, Queried, Refusal, Writer, operation};
use mergeable::json::Json;

const PARTS: [&str; 7] = [
    "clear",
    "remove",
    "discard",
    "set",
    "increment",
    "add",
    "update",
];

pub type Map = FieldMap<false>;
pub type LwwMap = FieldMap<true>;

pub struct FieldMap<const IS_TIMED: bool>;

impl<const IS_TIMED: bool> FieldMap<IS_TIMED> {
    const KIND: u8 = if IS_TIMED { b'l' } else { b'm' };
}

impl<const IS_TIMED: bool> DataType for FieldMap<IS_TIMED> {
    const NAME: &'static str = if IS_TIMED { "lww-map" } else { "map" };
    const USAGE: &'static str = concat!(
        r#"{"set": {"FIELD": VALUE}}, {"remove": ["FIELD"]}, {"increment": {"FIELD": INTEGER}}, {"add": {"FIELD": [VALUE, ...]}}, "#,
        r#"{"discard": {"FIELD": [VALUE, ...]}}, {"update": {"FIELD": OPERATION}}, {"clear": true}, or several in one object"#
    );
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"set":{"name":"Ann"},"increment":{"visits":1}}"#,
        r#"{"add":{"tags":["a","b"]}}"#,
        r#"{"set":{"address":{"city":"Bergen","zip":5003}}}"#,
        r#"{"set":{"address":{"street":"Storgata"}}}"#,
        r#"{"update":{"address":{"set":{"city":"Oslo"}}}}"#,
        r#"{"increment":{"visits":-4}}"#,
        r#"{"remove":["address","tags","visits"]}"#,
        r#"{"set":{"tags":["c","b"]}}"#,
        r#"{"discard":{"tags":["b"]}}"#,
        r#"{"set":{"name":"Bob"}}"#,
        r#"{"set":{"visits":100}}"#,
        r#"{"clear":true}"#,
    ];
    const IS_DELTA_WHOLE: bool = true;

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        Entries::join(Self::KIND, one, other)
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal> {
        let parts = operation::read(operation, PARTS)?;
        let scope = match &parts {
            [None, named @ ..] => Scope::fields(named),
            _clear => Scope::all(),
        };
        Edit::run(Self::KIND, state, by, scope, |edit| {
            if IS_TIMED {
                edit.time_values(by.now_ms);
            }
            update(edit, &Path::default(), parts)
        })
    }

    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal> {
        object(&fields::decode(Self::KIND, state)?.entries, state.len())
    }
}

impl<const IS_TIMED: bool> Queried for FieldMap<IS_TIMED> {
    const QUERY_USAGE: &'static str = r#"{"fields": ["FIELD", ...]}"#;
    const QUERIES: &'static [&'static str] = &[
        r#"{"fields":["name","visits"]}"#,
        r#"{"fields":["address","tags"]}"#,
    ];

    fn query(state: &[u8], query: &[u8]) -> Result<Vec<u8>, Refusal> {
        let [names] = operation::read_query(query, ["fields"])?;
        let scope = Scope::fields([&names]);
        let mut paths = Vec::new();
        for name in operation::elements("fields", names)? {
            let Json::String(name) = name else {
                return Err(operation::needs("fields", "an array of strings"));
            };
            paths.push(Path::default().field(&name)?);
        }
        paths.sort_unstable_by(|one, other| one.key().cmp(other.key()));
        let mut entries = fields::decode_scope(Self::KIND, state, &scope)?;
        // A scope of very many names holds other fields too.
        entries.retain(|entry| {
            let later = paths.partition_point(|path| *path.key() <= *entry.key);
            paths[..later]
                .last()
                .is_some_and(|path| entry.key.starts_with(path.key()))
        });
        object(&entries, 0)
    }
}

/// The JSON of the fields that these entries belong to.
fn object(entries: &[Entry], expected_bytes: usize) -> Result<Vec<u8>, Refusal> {
    for entry in entries {
        if fields::check(entry)? == 0 {
            return Err(Refusal::InvalidState);
        }
    }
    let mut text = Vec::with_capacity(expected_bytes);
    fields::write_map(entries, 0, &mut text)?;
    Ok(text)
}

/// Applies the parts of an operation to the map at a path. Removals come first, so that one operation can replace a field.
fn update(edit: &mut Edit, map: &Path, parts: [Option<Json>; 7]) -> Result<(), Refusal> {
    let [clear, remove, discard, set, increment, add, nested] = parts;
    let set = operation::members("set", set)?;
    let increment = operation::members("increment", increment)?;
    let add = operation::members("add", add)?;
    let nested = operation::members("update", nested)?;
    operation::check_distinct(&[&set, &increment, &add, &nested])?;

    if operation::flag("clear", clear)? {
        edit.clear(map);
    }
    edit.remove_fields(map, remove)?;
    for (name, members) in operation::members("discard", discard)? {
        let field = map.field(&name)?;
        edit.discard_from_field(&field, &name, operation::elements(&name, Some(members))?)?;
    }
    for (name, value) in set {
        edit.set(&map.field(&name)?, &value)?;
    }
    for (name, amount) in increment {
        edit.increment(
            &map.field(&name)?,
            &name,
            operation::integer(&name, Some(&amount))?,
        )?;
    }
    for (name, members) in add {
        let field = map.field(&name)?;
        edit.add_to_field(&field, &name, &operation::elements(&name, Some(members))?)?;
    }
    for (name, inner) in nested {
        let field = map.field(&name)?;
        edit.update_field(&field, &name, |edit| {
            update(edit, &field, operation::parts(inner, PARTS)?)
        })?;
    }
    Ok(())
}
