//! The exports of a data type that takes params, by the canonical ABI. `author` has the memory and the resolver's records.

use crate::Request;
use crate::table::Table;
use alloc::boxed::Box;
use author::{Description, List, Sibling, String, Variant, Vec, answer, describe, slice};

/// A `list<u8>` or a `string` of the arguments, if it is UTF-8.
///
/// # Safety
/// The host must have placed the bytes.
unsafe fn text<'a>(bytes: *const u8, length: usize) -> Option<&'a str> {
    core::str::from_utf8(unsafe { slice(bytes, length) }).ok()
}

/// Any `result` of the contract: the tag, then up to two lists. A flag is the first byte of a list's address.
#[repr(C)]
struct Answer {
    is_refused: u8,
    fields: [[usize; 2]; 2],
}

fn list(text: &'static str) -> [usize; 2] {
    [text.as_ptr() as usize, text.len()]
}

fn result(fields: Option<(String, [usize; 2])>, code: &'static str) -> &'static Answer {
    Box::leak(Box::new(Answer {
        is_refused: fields.is_none().into(),
        fields: match fields {
            Some((text, second)) => [list(text.leak()), second],
            None => [list(code), list("see `operations`")],
        },
    }))
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|describe")]
extern "C" fn export_describe() -> &'static Description {
    describe("data-types", &[])
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/about@1|check-params")]
unsafe extern "C" fn check_params(params: *const u8, length: usize) -> &'static Answer {
    let variant = unsafe { variant(params, length) };
    let is_known =
        ["counter", "cart", "stock", "set", "register"].contains(&crate::family(variant));
    result(is_known.then(|| (String::new(), [0; 2])), "no such family")
}

/// Without params it is the plain counter.
unsafe fn variant<'a>(params: *const u8, length: usize) -> &'a str {
    match unsafe { text(params, length) } {
        Some("") => "counter",
        name => name.unwrap_or("?"),
    }
}

#[unsafe(export_name = "cm32p2|rejoin:plugin/resolver@1|resolve")]
unsafe extern "C" fn resolve(
    _key: u32,
    _key_length: u32,
    siblings: *const Sibling,
    count: usize,
    _extras: u32,
    _extras_length: u32,
    params: *const u8,
    params_length: usize,
) -> &'static Variant {
    answer(unsafe { crate::resolve(variant(params, params_length), slice(siblings, count)) })
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|apply")]
unsafe extern "C" fn apply(
    _key: u32,
    _key_length: u32,
    has_state: u32,
    state: *const u8,
    state_length: usize,
    operation: *const u8,
    operation_length: usize,
    actor: *const u8,
    actor_length: usize,
    counter: u64,
    now_ms: u64,
    params: *const u8,
    params_length: usize,
) -> &'static Answer {
    let applied = || unsafe {
        crate::apply(&Request {
            variant: variant(params, params_length),
            state: match has_state {
                0 => Table::default(),
                _ => Table::read(text(state, state_length)?)?,
            },
            operation: text(operation, operation_length)?,
            actor: text(actor, actor_length)?,
            counter,
            now_ms,
        })
    };
    let fields = applied().map(|(delta, needs_latest)| (delta, [needs_latest.into(), 0]));
    result(fields, "bad-operation")
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|view")]
unsafe extern "C" fn view(
    _key: u32,
    _key_length: u32,
    state: *const u8,
    state_length: usize,
    params: *const u8,
    params_length: usize,
) -> &'static Answer {
    let state = unsafe { text(state, state_length) }.and_then(Table::read);
    let shown =
        state.and_then(|state| crate::view(unsafe { variant(params, params_length) }, &state));
    result(
        shown.map(|value| (value, list("application/json"))),
        "bad-state",
    )
}

#[unsafe(export_name = "cm32p2|rejoin:updater/updater@1|operations")]
unsafe extern "C" fn operations(params: *const u8, length: usize) -> &'static List<List<u8>> {
    let operations = crate::operations(unsafe { variant(params, length) });
    let lists = Vec::from_iter(
        operations
            .iter()
            .map(|operation| List::of(operation.as_bytes())),
    );
    Box::leak(Box::new(List::of(lists.leak())))
}

#[cfg(answers_queries)]
#[path = "queries.rs"]
mod queries;
