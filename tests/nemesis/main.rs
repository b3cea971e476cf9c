//! Faults on a schedule, on real processes under load: five nodes on sled, and a checker of what their clients were told.
//!
//! See `docs/nemesis.md`.

mod checker;
mod disk;
mod doors;
mod faults;
mod flood;
#[allow(
    dead_code,
    reason = "this test needs only some of what the harness offers"
)]
#[path = "../cluster/harness.rs"]
mod harness;
mod history;
mod membership;
mod operations;
mod report;
mod run;
mod schedule;
mod settling;
mod workloads;
