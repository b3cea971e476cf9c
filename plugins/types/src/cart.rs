//! The type `cart`: items with quantities. It is a flat map of positive integers.
//!
//! Invariant: a removal takes out exactly the quantity that it saw. A concurrent addition survives with its own quantity.

use crate::entries::{Entries, Value};
use crate::fields::{self, Edit, Path, Scope};
use crate::{DataType, Delta, Refusal, Writer, operation};

const KIND: u8 = b'k';

pub struct Cart;

impl DataType for Cart {
    const NAME: &'static str = "cart";
    const USAGE: &'static str = r#"{"add": {"ITEM": QUANTITY}}, {"remove": ["ITEM"]}, {"set": {"ITEM": QUANTITY}}, {"clear": true}, or several in one object"#;
    const OPERATIONS: &'static [&'static str] = &[
        r#"{"add":{"milk":2}}"#,
        r#"{"add":{"eggs":6,"milk":1}}"#,
        r#"{"remove":["milk"]}"#,
        r#"{"set":{"milk":3}}"#,
        r#"{"set":{"milk":10}}"#,
        r#"{"set":{"eggs":0}}"#,
        r#"{"clear":true}"#,
    ];
    const IS_DELTA_WHOLE: bool = true;

    fn join(one: &[u8], other: &[u8]) -> Result<Vec<u8>, Refusal> {
        Entries::join(KIND, one, other)
    }

    fn apply(state: Option<&[u8]>, operation: &[u8], by: Writer) -> Result<Delta, Refusal> {
        let [add, remove, set, clear] =
            operation::read(operation, ["add", "remove", "set", "clear"])?;
        let scope = match clear {
            Some(_) => Scope::all(),
            None => Scope::fields([&add, &remove, &set]),
        };
        let add = operation::members("add", add)?;
        let set = operation::members("set", set)?;
        operation::check_distinct(&[&add, &set])?;
        let cart = Path::default();
        Edit::run(KIND, state, by, scope, |edit| {
            if operation::flag("clear", clear)? {
                edit.clear(&cart);
            }
            edit.remove_fields(&cart, remove)?;
            for (item, quantity) in &set {
                match operation::integer(item, Some(quantity)) {
                    Ok(0) => edit.remove(&cart.field(item)?),
                    Ok(1..) => edit.set(&cart.field(item)?, quantity)?,
                    _ => {
                        return Err(operation::needs(
                            item,
                            "a whole quantity from 0 to 9223372036854775807",
                        ));
                    }
                }
            }
            for (item, quantity) in &add {
                let Ok(quantity @ 1..) = operation::integer(item, Some(quantity)) else {
                    return Err(operation::needs(
                        item,
                        "a whole quantity from 1 to 9223372036854775807 (`set` lowers one)",
                    ));
                };
                edit.increment(&cart.field(item)?, item, quantity)?;
            }
            Ok(())
        })
    }

    fn view(state: &[u8]) -> Result<Vec<u8>, Refusal> {
        let entries = fields::decode(KIND, state)?.entries;
        for entry in &entries {
            let is_quantity = match &entry.value {
                Value::Plain(text) => {
                    fields::integer::<i64>(text).is_some_and(|quantity| quantity > 0)
                }
                Value::Count(_) | Value::Stub => true,
                Value::Element => false,
            };
            if fields::check(entry)? != 1 || !is_quantity {
                return Err(Refusal::InvalidState);
            }
        }
        let mut view = br#"{"items":"#.to_vec();
        fields::write_map(&entries, 0, &mut view)?;
        view.push(b'}');
        Ok(view)
    }
}
