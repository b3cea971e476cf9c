//! The type `set`: JSON values that are added and removed. An addition wins over a concurrent removal.
//!
//! Invariant: outside `exact` buckets, a removed member leaves nothing behind.

use crate::entries::{Entries, Value};
use crate::fields::{self, Edit, Path};
use crate::{DataType, Delta, Refusal, Writer, operation};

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

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        Entries::join(KIND, one, other)
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal> {
        let [add, remove, clear] = operation::read(operation, ["add", "remove", "clear"])?;
        let add = operation::elements("add", add)?;
        let remove = operation::elements("remove", remove)?;
        Edit::run(KIND, state, by, |edit| {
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
