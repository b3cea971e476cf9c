//! Faults on a schedule, on real processes under load: five nodes, and a checker of what their clients were told.
//!
//! See `docs/testing.md`.

mod buckets;
mod combinations;
mod disk;
mod doors;
mod faults;
mod flood;
mod follower;
mod guarded;
mod history;
mod membership;
mod operations;
mod progress;
mod report;
mod run;
mod schedule;
mod settling;
mod sickness;
mod slips;
mod tokens;
mod verdict;
mod workloads;
mod zones;
