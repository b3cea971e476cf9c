//! Tests the crate through its public interface and its stored form.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "these rules are for the library"
)]

#[allow(dead_code, reason = "the simulator uses the rest")]
#[path = "../../../../tests/checker/edits/mod.rs"]
mod checker;
mod choices;
mod cost;
mod defaults;
mod histories;
mod layouts;
mod losses;
mod order;
mod replica;
mod results;
mod stored;
mod three_way;
#[allow(dead_code, reason = "the simulator uses the rest")]
#[path = "../../../../tests/checker/totals/mod.rs"]
mod totals;
mod twins;
