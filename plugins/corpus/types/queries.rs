//! The exports of `wit/query-v1` for the family `set`. Only `queried-types` has them.

use super::{Answer, Box, List, Table, Vec, list, result, text, variant};
use alloc::format;

const QUERIES: [&str; 2] = ["size", "has a"];

fn answer(variant: &str, state: &Table, query: &str) -> Option<usize> {
    let mut members = match variant {
        "set-finds-removed-members" => Vec::from_iter(state.additions().map(|row| row.name)),
        _ => Vec::from_iter(state.live().map(|row| row.name)),
    };
    if variant != "set-counts-additions" {
        members.dedup();
    }
    assert!(variant != "set-traps-when-empty" || !members.is_empty());
    match query.strip_prefix("has ") {
        Some(name) => Some(members.iter().any(|it| it.trim_matches('"') == name).into()),
        None => (query == "size").then_some(members.len()),
    }
}

#[unsafe(export_name = "cm32p2|rejoin:query/querier@1|query")]
unsafe extern "C" fn query(
    _key: u32,
    _key_length: u32,
    state: *const u8,
    state_length: usize,
    query: *const u8,
    query_length: usize,
    params: *const u8,
    params_length: usize,
) -> &'static Answer {
    let answered = || unsafe {
        let state = Table::read(text(state, state_length)?)?;
        let query = text(query, query_length)?;
        answer(variant(params, params_length), &state, query)
    };
    let fields = answered().map(|number| (format!("{number}"), list("text/plain")));
    result(fields, "bad-query")
}

#[unsafe(export_name = "cm32p2|rejoin:query/querier@1|queries")]
unsafe extern "C" fn queries(params: *const u8, length: usize) -> &'static List<List<u8>> {
    let listed = match unsafe { variant(params, length) } {
        "set-lists-no-queries" => &[][..],
        _ => &QUERIES,
    };
    let lists = Vec::from_iter(listed.iter().map(|query| List::of(query.as_bytes())));
    Box::leak(Box::new(List::of(lists.leak())))
}
