//! Judges what clients see of one key, by the rules of `docs/data-types.md`, `docs/conditions.md` and `docs/validators.md`.
//!
//! The simulator (`src/sandbox/tests/sim_types`) and the nemesis both draw their requests here, and bring back a `History`. A new
//! feature needs a `Feature`, its requests, and a rule with a history in `controls` that breaks it. `undrawn.txt` lists the parts
//! of the API that are not drawn, and a test keeps that list exact.
//!
//! Invariant: nothing here imports Rejoin or its plugins.

pub mod combination;
mod controls;
pub mod coverage;
#[allow(
    dead_code,
    reason = "only the simulator sees what a validator was asked"
)]
pub mod documents;
#[allow(
    dead_code,
    unused_imports,
    reason = "the tests of `src/edits` use the rest"
)]
pub mod edits;
#[allow(dead_code, reason = "only the nemesis has replicas to compare")]
pub mod elements;
mod expiry;
pub mod feed_copy;
pub mod formats;
pub mod guarded;
pub mod guarded_write;
pub mod history;
#[allow(dead_code, reason = "only the simulator has the time for it")]
pub mod lifelong;
mod order;
pub mod request;
pub mod rules;
pub mod saves;
pub mod shrinking;
#[allow(dead_code, reason = "the nemesis has a single caller")]
pub mod strangers;
#[allow(dead_code, reason = "the tests of `src/edits` use the rest")]
pub mod totals;
mod values;
