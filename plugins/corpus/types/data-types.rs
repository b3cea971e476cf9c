//! Correct and faulty data types in one plugin, so that it is compiled once. The params name the variant.
//!
//! The first word of a variant is its family, which has a file. `variants.txt` lists them all with their grades.
//!
//! Invariant: a variant differs from the correct type of its family only where its name is tested.
#![no_std]

extern crate alloc;

mod abi;
mod counters;
mod registers;
mod sets;
mod table;

use author::{Object, Sibling, String, Vec};
use table::Table;

/// One call of `apply`.
struct Request<'a> {
    variant: &'a str,
    state: Table<'a>,
    operation: &'a str,
    actor: &'a str,
    counter: u64,
    now_ms: u64,
}

/// A delta, and whether the operation needs the latest state. `None` refuses the operation.
type Applied = Option<(String, bool)>;

impl<'a> Request<'a> {
    /// A delta that records this writer, so that a retry can be recognised.
    fn delta(&self) -> Table<'a> {
        let mut delta = Table::default();
        delta.put("seen", "", self.actor, self.counter, 0);
        delta
    }

    fn is_retry(&self) -> bool {
        self.state.get("seen", "", self.actor).0 >= self.counter
    }

    /// The name and the argument of an operation that is a JSON object with one field.
    fn only_field(&self) -> Option<(&'a str, &'a str)> {
        match Object::parse(self.operation)?.0[..] {
            [field] => Some(field),
            _ => None,
        }
    }
}

fn family(variant: &str) -> &str {
    variant.split('-').next().unwrap_or("")
}

fn apply(request: &Request) -> Applied {
    if request.is_retry() && request.variant != "counter-without-ids" {
        return Some((request.state.write(), false));
    }
    match family(request.variant) {
        "counter" => counters::apply_counter(request),
        "cart" => counters::apply_cart(request),
        "stock" => counters::apply_stock(request),
        "set" => sets::apply(request),
        _ => registers::apply(request),
    }
}

fn view(variant: &str, state: &Table) -> Option<String> {
    match family(variant) {
        "counter" | "stock" => counters::view_counter(variant, state),
        "cart" => Some(counters::view_cart(variant, state)),
        "set" => Some(sets::view(variant, state)),
        _ => Some(registers::view(variant, state)),
    }
}

fn operations(variant: &str) -> &'static [&'static str] {
    match (family(variant), variant) {
        (_, "counter-lists-nothing") => &[],
        (_, "counter-lists-typos") => &[r#"{"incremnet":1}"#],
        (_, "cart-sets-by-difference") => &[r#"{"add":{"milk":2}}"#, r#"{"set":{"milk":3}}"#],
        ("counter", _) => &[
            r#"{"increment":1}"#,
            r#"{"increment":5}"#,
            r#"{"reset":true}"#,
        ],
        ("cart", _) => &[
            r#"{"add":{"milk":2}}"#,
            r#"{"add":{"tea":1}}"#,
            r#"{"remove":["milk"]}"#,
        ],
        ("stock", _) => &["restock 5", "take 2"],
        ("set", _) => &[
            r#"{"add":["a","b"]}"#,
            r#"{"add":["c"]}"#,
            r#"{"remove":["a"]}"#,
        ],
        _ => &[r#"{"set":1}"#, r#"{"set":20}"#],
    }
}

fn resolve(variant: &str, siblings: &[Sibling]) -> Option<String> {
    let tables = siblings.iter().map(|sibling| Table::read(sibling.text()?));
    let Some(tables) = tables.collect::<Option<Vec<Table>>>() else {
        assert!(variant != "counter-trusts-its-input");
        return None;
    };
    let mut merged = Table::default();
    for row in tables.iter().flat_map(|table| &table.rows) {
        let known = merged.get(row.kind, row.name, row.actor).0;
        // On a tie, the first sibling's value stays.
        if variant != "register-ties-by-place" || known < row.counter {
            merged.put(row.kind, row.name, row.actor, row.counter, row.value);
        }
    }
    if variant == "set-drops-tombstones" {
        sets::drop_tombstones(&mut merged);
    }
    Some(merged.write())
}
